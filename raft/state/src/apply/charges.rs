//! Applying writes that are charged to quotas. Consecutive charges share one new version of the
//! quota, which is written at the end of the log entry at the latest.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};
use std::sync::Arc;

use bytes::Bytes;

use crate::charge::{Charge, QUOTAS, Usage};
use crate::command::{Attribution, Command, ObjectCommand};
use crate::{Entry, Outcome, Refusal, State};

use super::{ApplyResult, Change};

/// The charges of a log entry that their quotas do not show yet.
#[derive(Default)]
pub(super) struct UnwrittenCharges {
    /// By the key of the quota.
    usages: BTreeMap<Bytes, Usage>,
    /// The attribution of the quotas' new versions in the history: the time and the last author of
    /// one of the charged writes.
    attribution: Option<Attribution>,
}

impl UnwrittenCharges {
    /// Whether a command may read or write one of these quotas, other than by a charge.
    pub(super) fn concerns(&self, command: &Command) -> bool {
        match command.unattributed() {
            Command::Object(write) | Command::Charged(write, _) => {
                self.usages.contains_key(&write.key)
            }
            _ => !self.usages.is_empty(),
        }
    }

    /// Keeps the result of [`State::usages_after`].
    pub(super) fn add(&mut self, usages: BTreeMap<Bytes, Usage>) {
        self.usages.extend(usages);
    }

    /// Keeps the attribution of an applied command if that is the first charged one to have any.
    pub(super) fn attribute(&mut self, by: Option<&Attribution>, command: &Command) {
        if self.attribution.is_none() && !command.charges().is_empty() {
            let of_quotas = |by: &Attribution| Attribution {
                authors: by.authors.last().cloned().into_iter().collect(),
                ..*by
            };
            self.attribution = by.map(of_quotas);
        }
    }
}

impl State {
    /// Writes an object if all quotas have room for it.
    pub(super) fn apply_charged(
        &mut self,
        write: &ObjectCommand,
        charges: &[Charge],
        applied: &mut ApplyResult,
    ) -> Result<Outcome, Refusal> {
        let mut accepted = Vec::new();
        for charge in charges {
            let stored = self.live.get(&charge.key).ok_or(Refusal::NotFound)?;
            // The write creates a quota that already exists, and that counts quotas.
            if charge.key == write.key {
                return Err(Refusal::Exists { mod_revision: stored.mod_revision });
            }

            let conflict = || Refusal::Conflict { mod_revision: stored.mod_revision };
            let (sums, parsed) = match self.unwritten.usages.get(&charge.key) {
                Some(usage) => (usage.sums(charge), None),
                None => {
                    let usage = Usage::of(stored).ok_or_else(conflict)?;
                    (usage.sums(charge), Some(usage))
                }
            };
            accepted.push((&charge.key, sums.ok_or_else(conflict)?, parsed));
        }

        // The usages change only after the write, which may still be refused.
        let outcome = self.apply_object(write, applied)?;
        for (key, sums, parsed) in accepted {
            if let Some(usage) = parsed {
                self.unwritten.usages.insert(key.clone(), usage);
            }
            if let Some(usage) = self.unwritten.usages.get_mut(key) {
                usage.set(sums);
            }
        }
        Ok(outcome)
    }

    /// The usages of quotas after the sum of these charges; `None` unless all have room. No quota
    /// may have unwritten charges.
    pub(super) fn usages_after(&self, charges: &[Charge]) -> Option<BTreeMap<Bytes, Usage>> {
        let mut usages = BTreeMap::new();
        for charge in charges {
            let usage = match usages.entry(charge.key.clone()) {
                Occupied(known) => known.into_mut(),
                Vacant(place) => place.insert(Usage::of(self.live.get(&charge.key)?)?),
            };
            usage.set(usage.sums(charge)?);
        }
        Some(usages)
    }

    /// Gives each quota with unwritten charges a new version.
    pub(super) fn write_charges(&mut self, applied: &mut ApplyResult) {
        let UnwrittenCharges { usages, attribution } = std::mem::take(&mut self.unwritten);
        let first_event = applied.events.len();
        for (key, usage) in usages {
            let mut change = Change::at(self.live.scalars.revision + 1);
            let payload = usage.payload();
            let previous = self.live.get(&key).cloned();
            self.put(&mut change, key, payload, 0, previous)
                .expect("plain JSON, whose revision goes where it was");
            self.commit(change, applied);
        }
        self.history.record(
            attribution.as_ref(),
            &applied.events[first_event..],
            &mut applied.delta.history,
        );
    }

    /// Keeps [`Snapshot::contended_quota`](crate::Snapshot::contended_quota) current after these
    /// writes.
    pub(super) fn track_quota_conflicts(&mut self, writes: &[ObjectCommand], outcome: &Outcome) {
        for write in writes.iter().filter(|write| write.key.starts_with(QUOTAS)) {
            let is_same = |(quota, _): &mut (Arc<Entry>, u32)| *quota.key == *write.key;
            match outcome {
                Outcome::Refused(Refusal::Conflict { .. }) => {
                    let losses = self
                        .live
                        .lost_updates
                        .take_if(is_same)
                        .map_or(1, |(_, before)| before.saturating_add(1));
                    self.live.lost_updates =
                        self.live.get(&write.key).map(|quota| (quota.clone(), losses));
                }
                Outcome::Refused(_) => {}
                _ => drop(self.live.lost_updates.take_if(is_same)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::charge::{Amount, ChargeItem};
    use crate::keyring::NoKeys;
    use crate::{Action, CommandId, Expect, Payload, SequencedCommand};

    const QUOTA: &str = "/registry/core/resourcequotas/n/q";

    struct Log(State, u64);

    impl Log {
        /// Its quota has revision 2.
        fn with_quota(used: &str) -> Self {
            let mut log = Self(State::new(Arc::new(NoKeys)), 0);
            log.apply(vec![set_quota(Expect::Absent, "3", used)]);
            log
        }

        fn apply(&mut self, commands: Vec<Command>) -> ApplyResult {
            let stamp = |command| {
                self.1 += 1;
                SequencedCommand {
                    id: CommandId { boot: 1, sequence: self.1 },
                    low_water: 0,
                    command,
                }
            };
            let stamped: Vec<_> = commands.into_iter().map(stamp).collect();
            self.0.apply(&stamped)
        }

        fn charge(&self) -> Option<Charge> {
            let [amount, limit] = ["1", "3"].map(|text| Amount::parse(text).unwrap());
            let item = ChargeItem { resource: "pods".to_owned(), amount, limit: limit.billionths };
            Usage::of(self.0.live.get(QUOTA.as_bytes())?)?.charge(vec![item])
        }

        fn create(&self, key: &str) -> Command {
            Command::Charged(
                write(key, Expect::Absent, "{}".to_owned()),
                vec![self.charge().unwrap()],
            )
        }

        fn has_quota(&self, hard: &str, used: &str) -> bool {
            self.0.live.get(QUOTA.as_bytes()).unwrap().same_as(quota(hard, used).as_bytes())
        }
    }

    fn quota(hard: &str, used: &str) -> String {
        let status =
            format!(r#"{{"hard":{{"pods":"{hard}"}},"used":{{"cpu":"1500m","pods":"{used}"}}}}"#);
        format!(r#"{{"metadata":{{"fieldsV1":{{"used":{{}}}}}},"status":{status}}}"#)
    }

    fn write(key: &str, expect: Expect, json: String) -> ObjectCommand {
        let action = Action::Put(Payload::Object { json: json.into(), splice_at: 1 });
        ObjectCommand { key: Bytes::copy_from_slice(key.as_bytes()), epoch: None, expect, action }
    }

    fn set_quota(expect: Expect, hard: &str, used: &str) -> Command {
        Command::Object(write(QUOTA, expect, quota(hard, used)))
    }

    fn done(revision: u64) -> Outcome {
        Outcome::Done { revision }
    }

    fn conflict(mod_revision: u64) -> Outcome {
        Outcome::Refused(Refusal::Conflict { mod_revision })
    }

    #[test]
    fn the_charges_of_an_entry_share_a_version_up_to_the_limit() {
        let mut log = Log::with_quota("0");
        let mut commands = Vec::from(["a", "a", "b", "c", "d"].map(|key| log.create(key)));
        commands.insert(3, Command::Object(write("free", Expect::Absent, "{}".to_owned())));
        let applied = log.apply(commands);
        let exists = Outcome::Refused(Refusal::Exists { mod_revision: 3 });
        assert_eq!(applied.outcomes, [done(3), exists, done(4), done(5), done(6), conflict(2)]);
        let keys: Vec<_> = applied.events.iter().map(|event| event.entry.key_bytes()).collect();
        assert_eq!(keys, ["a", "b", "free", "c", QUOTA]);
        assert_eq!((log.has_quota("3", "3"), applied.delta.scalars.revision), (true, 7));
    }

    #[test]
    fn a_count_from_before_a_charge_loses_until_it_is_given_way() {
        let mut log = Log::with_quota("1");
        let outcomes = log
            .apply(vec![log.create("a"), set_quota(Expect::At(2), "3", "0"), log.create("b")])
            .outcomes;
        assert_eq!(
            (outcomes, log.has_quota("3", "3")),
            (vec![done(3), conflict(4), done(5)], true)
        );
        for contended in [None, Some(6)] {
            assert_eq!(log.apply(vec![set_quota(Expect::At(2), "3", "0")]).outcomes, [conflict(6)]);
            assert_eq!(log.0.live.contended_quota().map(|quota| quota.mod_revision), contended);
        }
        log.apply(vec![set_quota(Expect::At(6), "3", "2")]);
        assert_eq!(log.0.live.contended_quota(), None);
    }

    #[test]
    fn a_charge_survives_a_count_but_no_other_change() {
        for (hard, expected, used) in [("3", done(4), "1"), ("4", conflict(3), "0")] {
            let mut log = Log::with_quota("2");
            let outcomes =
                log.apply(vec![set_quota(Expect::At(2), hard, "0"), log.create("a")]).outcomes;
            assert_eq!((&outcomes[1], log.has_quota(hard, used)), (&expected, true));
        }
    }

    #[test]
    fn a_charge_of_many_resources_is_added_to_each() {
        let names: Vec<_> =
            (0..50_000).map(|number| format!("requests.example.com/r{number:05}")).collect();
        let quota = |used| {
            let members: Vec<_> =
                names.iter().map(|name| format!(r#""{name}":"{used}""#)).collect();
            format!(r#"{{"status":{{"used":{{{}}}}}}}"#, members.join(","))
        };
        let mut log = Log::with_quota("0");
        log.apply(vec![Command::Object(write(QUOTA, Expect::Any, quota(1)))]);
        let amount = Amount::parse("2").unwrap();
        let items = names
            .iter()
            .map(|name| ChargeItem { resource: name.clone(), amount, limit: u128::MAX })
            .collect();
        let charge =
            Usage::of(log.0.live.get(QUOTA.as_bytes()).unwrap()).unwrap().charge(items).unwrap();
        log.apply(vec![Command::Charged(
            write("a", Expect::Absent, "{}".to_owned()),
            vec![charge],
        )]);
        assert!(log.0.live.get(QUOTA.as_bytes()).unwrap().same_as(quota(3).as_bytes()));
    }

    #[test]
    fn no_charge_is_made_of_a_usage_that_cannot_be_read() {
        for used in ["1.5", "-1", "", "1e99", "1x", "99Ei", "3"] {
            assert_eq!(Log::with_quota(used).charge(), None, "{used}");
        }
    }
}
