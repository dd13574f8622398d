use raft_state::txn::Delete;
use raft_state::{CommandId, Keyring, Payload, SequencedCommand, State};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::*;

const BUDGET_BYTES: u64 = 1_000_000;

struct NoKeys;

impl Keyring for NoKeys {
    fn open(&self, _: &[u8], _: u32, _: &[u8; 12], _: &[u8]) -> Option<Bytes> {
        None
    }

    fn seal(&self, _: &[u8], _: &[u8], _: u32) -> Payload {
        unreachable!("nothing is sealed here")
    }
}

/// A store in which each admitted write is applied at once.
struct Model {
    state: State,
    budget_bytes: u64,
    sequence: u64,
    now: Instant,
    measurements: HashMap<u32, Vec<Measurement>>,
}

fn grant(prefix: &str) -> [KeyRange; 1] {
    [KeyRange::prefix(prefix.to_owned().into())]
}

fn put_op(key: &str, bytes: usize, lease: i64) -> Op {
    let value = Some(vec![0; bytes].into());
    Op::Put(Put { key: key.to_owned().into(), value, lease: Some(lease), want_previous: false })
}

fn txn(then: Vec<Op>) -> Command {
    Command::EtcdTxn(Txn { then, ..Txn::default() })
}

fn put(key: &str, bytes: usize, lease: i64) -> Command {
    txn(vec![put_op(key, bytes, lease)])
}

fn delete(prefix: &str) -> Command {
    let [keys] = grant(prefix);
    txn(vec![Op::Delete(Delete { keys, want_previous: false })])
}

impl Model {
    /// With an administrator's key that takes a percentage of the budget.
    fn filled_to(percent: u64, budget_bytes: u64) -> Self {
        let mut model = Self {
            state: State::new(Arc::new(NoKeys)),
            budget_bytes,
            sequence: 0,
            now: Instant::now(),
            measurements: HashMap::new(),
        };
        model.apply(put("/registry/x", (budget_bytes / 100 * percent) as usize, 0));
        model
    }

    fn apply(&mut self, command: Command) {
        self.sequence += 1;
        let id = CommandId { boot: 1, sequence: self.sequence };
        self.state.apply(&[SequencedCommand { id, low_water: self.sequence - 1, command }]);
    }

    fn percent(&self) -> u64 {
        self.state.size_bytes() * 100 / self.budget_bytes
    }

    /// Returns whether the write was admitted.
    fn write(&mut self, grant: &[KeyRange], command: Command) -> bool {
        let used_bytes = self.state.size_bytes();
        let usage = MemoryUsage { used_bytes, budget_bytes: self.budget_bytes };
        let check = Check { usage, state: &self.state.snapshot(), grant, now: self.now };
        let measurements = self.measurements.entry(fingerprint(grant)).or_default();
        let is_admitted =
            has_room(usage, written_bytes(&command)) || check.run(&command, measurements).is_ok();
        if is_admitted {
            self.apply(command);
        }
        is_admitted
    }

    fn lease(&mut self, grant: &[KeyRange]) -> Option<i64> {
        let id = lease_ids(grant).start() + self.sequence as i64;
        self.write(grant, Command::LeaseGrant { id, ttl_s: 60 }).then_some(id)
    }

    /// Opens a session, takes a lock, and closes the session.
    fn locks(&mut self, prefix: &str) -> bool {
        let grant = grant(prefix);
        let Some(id) = self.lease(&grant) else { return false };
        let is_locked = self.write(&grant, put(&format!("{prefix}lock"), 20, id));
        assert!(self.write(&grant, Command::LeaseRevoke { id }));
        is_locked
    }
}

#[test]
fn whatever_two_grantees_write_a_third_goes_on() {
    for seed in 0..24 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut model = Model::filled_to(77, BUDGET_BYTES);
        let mut leases = [0; 2];
        let mut refusals = 0;
        for step in 0..1500 {
            let who = rng.random_range(0..2);
            let prefix = ["/a/", "/z/"][who];
            let own = grant(prefix);
            let key = format!("{prefix}{step}");
            // Most seeds keep to one way of filling the store.
            let way = if seed < 18 { seed % 6 } else { rng.random_range(0..6) };
            if way == 2 || leases[who] == 0 {
                let lease = model.lease(&own);
                refusals += usize::from(lease.is_none());
                leases[who] = lease.unwrap_or(leases[who]);
            }
            let is_admitted = match way {
                0 => model.write(&own, put(&key, rng.random_range(0..20_000), 0)),
                1 => model.write(
                    &own,
                    txn(Vec::from_iter((0..9).map(|n| put_op(&format!("{key}/{n}"), 0, 0)))),
                ),
                2 => true,
                3 => model.write(&own, put(&key, 100, leases[who])),
                // A key is put from the reserve, and then taken out of its session.
                4 => {
                    model.write(&own, put(&key, 500, leases[who]))
                        && model.write(&own, put(&key, 499, 0))
                }
                _ => model.write(&own, put(&format!("{prefix}growing"), step * 50, 0)),
            };
            refusals += usize::from(!is_admitted);

            let at = format!("seed {seed}, step {step}, at {}%", model.percent());
            assert!(model.percent() < KEYS_CEILING, "{at}");
            if step % 50 == 0 {
                assert!(model.locks("/m/"), "{at}");
                assert!(model.write(&grant("/m/"), put("/m/value", 1000, 0)), "{at}");
                assert!(model.write(&grant("/m/"), delete("/m/")), "{at}");
            }
        }
        assert!(refusals > 0, "seed {seed} did not fill the store");
    }
}

#[test]
fn keys_stop_before_sessions_and_shrinking_never_does() {
    let own = grant("/a/");
    // Whether a prefix that holds 3% grows, whether an empty one does, and whether both get a lock.
    for (percent, expected) in [
        (79, [true, true, true]),
        (80, [false, true, true]),
        (89, [false, true, true]),
        (90, [false, false, true]),
        (94, [false, false, true]),
        (95, [false; 3]),
        (120, [false; 3]),
    ] {
        let mut model = Model::filled_to(percent - 3, BUDGET_BYTES);
        model.apply(put("/a/large", 30_000, 0));
        let found = [
            model.write(&own, put("/a/new", 10, 0)),
            model.write(&grant("/b/"), put("/b/new", 10, 0)),
            model.locks("/a/"),
        ];
        assert_eq!(found, expected, "{percent}%");
        assert_eq!(model.locks("/b/"), expected[2], "{percent}%");
        for command in [put("/a/large", 30_000, 0), put("/a/large", 29_000, 0), delete("/a/")] {
            assert!(model.write(&own, command), "{percent}%");
        }
    }
}

#[test]
fn a_key_counts_for_its_narrowest_rule_and_objects_for_none() {
    let mut model = Model::filled_to(80, BUDGET_BYTES);
    assert!(model.write(&grant("/"), put("/small", 10, 0)));

    model.apply(put("/shared/large", 30_000, 0));
    let both = [grant("/"), grant("/own/")].concat();
    assert!(!model.write(&both, put("/new", 10, 0)));
    assert!(model.write(&both, put("/own/new", 10, 0)));

    let nested = Txn { otherwise: vec![put_op("/new", 10, 0)], ..Txn::default() };
    assert!(!model.write(&both, txn(vec![put_op("/own/more", 10, 0), Op::Txn(nested)])));
}

#[test]
fn a_long_measurement_is_reused_with_the_growth_since() {
    let own = grant("/a/");
    let mut model = Model::filled_to(80, 20 * BUDGET_BYTES);
    let admitted = (0..5000).take_while(|n| model.write(&own, put(&format!("/a/{n:04}"), 33, 0)));
    // Keys of 200 bytes, up to a quarter of the room that they leave: a fifth of 2 MB.
    assert_eq!(admitted.count(), 2000);
    assert_eq!(model.measurements[&fingerprint(&own)].len(), 1);

    assert!(model.write(&own, delete("/a/")));
    model.now += REUSE_TIME;
    assert!(model.write(&own, put("/a/large", 100_000, 0)));
}
