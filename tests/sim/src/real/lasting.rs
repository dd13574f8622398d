//! Lasting conditions: slow links, slow disks and large values that never heal, and the progress
//! that a cluster must make under them.
//!
//! The cluster forms, takes writes without an election, replaces a silent leader, and expires a
//! lease on time. The seed's faults and workloads follow under the same conditions.

use bytes::Bytes;
use raft_node::{Autopilot, Limits};
use raft_state::store::ProposeError;
use raft_state::txn::{Op, Put};
use raft_state::{Command, Outcome, Txn};
use tokio::sync::oneshot;

use super::plan::Plan;
use super::world::World;
use crate::common::fault::ScheduledFault;
use crate::common::link::LinkConditions;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;
use crate::simulation::SimulatedWorld;
use crate::workloads::{self, Needs};

const SECOND_US: u64 = 1_000_000;
/// The interval between checks: short against every limit here.
const STEP_US: u64 = 10_000;
/// The id of the lease that nobody renews. No workload uses it.
const LEASE: i64 = 1 << 40;
/// Long enough that a lease which starts again at the failover outlives its grace by far.
const LEASE_TTL_S: u64 = 12;
/// What a change of leader may add to a lease.
const LEASE_GRACE_US: u64 = 2 * SECOND_US;
/// TCP's shortest retransmission timeout: the gap that one lost packet leaves.
const GAP_US: u64 = 200_000;

/// The conditions of a world.
#[derive(Clone, Copy, Debug)]
pub struct Conditions {
    round_trip_us: u64,
    sync_us: u64,
    mbit_per_s: u64,
    loss_permille: u64,
    /// The size and the number of the values that are written at once.
    value_bytes: u64,
    values: u64,
}

/// A property that does not hold, and the details.
type Violation = (&'static str, String);
type PendingWrite = oneshot::Receiver<Result<Vec<Outcome>, ProposeError>>;

/// Draws conditions for a plan, and gives its members their default settings. The faults stay.
pub fn draw(rng: &mut Rng, plan: &mut Plan) -> Vec<ScheduledFault> {
    let mut pick = |of: &[u64]| of[rng.index(of.len())];
    let conditions = Conditions {
        round_trip_us: pick(&[300, 2_000, 20_000, 60_000, 160_000, 300_000]),
        sync_us: pick(&[1_000, 3_000, 15_000, 45_000, 150_000, 500_000]),
        mbit_per_s: pick(&[10, 100, 1_000]),
        loss_permille: pick(&[0, 0, 5, 20]),
        value_bytes: pick(&[10_000, 500_000, 1536 << 10]),
        values: pick(&[1, 3, 6]),
    };
    let up_to = |us: u64| (us - us / 10, us);
    let delay_us = up_to(conditions.round_trip_us / 2);
    plan.settings.links = LinkConditions {
        delay_us,
        loss_permille: conditions.loss_permille,
        ..LinkConditions::default()
    };
    plan.settings.sync_us = up_to(conditions.sync_us);
    plan.settings.limits = Limits::default();
    plan.settings.autopilot = Autopilot::default();
    plan.settings.drift_ppm = 0;
    // Rollouts would outlast the recovery when each write takes a second.
    plan.workloads.retain(|(row, _)| workloads::ALL[*row].needs != Needs::Managers);
    plan.lasting = Some(conditions);
    std::mem::take(&mut plan.faults)
}

impl Conditions {
    /// Runs a new world through the checks, and reports the first that fails.
    pub fn check_progress(self, world: &mut World) {
        world.network.limit_bandwidth(self.mbit_per_s);
        let rng = Rng::new(world.settings.seed).fork(12);
        let mut check = ProgressCheck { world, conditions: self, rng, term: None, lease_age_us: 0 };
        if let Err((property, text)) = check.run()
            && !world.monitor.has_findings()
        {
            let text = format!("{text}; {self:?}; {}", world.describe());
            world.monitor.report((0, 0), property, text);
        }
    }

    /// The time of a vote or a commit: a round trip, a sync, and with loss a retransmission.
    fn round_us(self) -> u64 {
        self.round_trip_us + self.sync_us + if self.loss_permille > 0 { GAP_US } else { 0 }
    }

    /// The limit for an election and a write: etcd's longest election timeout, and the rounds of
    /// both with one split vote.
    fn election_limit_us(self) -> u64 {
        2 * SECOND_US + 10 * self.round_us()
    }

    /// The limit for a write beside the large values. They cross two links, each after a slow
    /// start; twice that time is allowed.
    fn write_limit_us(self) -> u64 {
        let transfer_us =
            self.values * self.value_bytes * 8 / self.mbit_per_s + 7 * self.round_trip_us;
        SECOND_US + 4 * transfer_us + (4 + 2 * self.values) * self.round_us()
    }
}

struct ProgressCheck<'a> {
    world: &'a mut World,
    conditions: Conditions,
    rng: Rng,
    /// The term that must last, while there is no fault.
    term: Option<u64>,
    /// For how long leaders have had the lease.
    lease_age_us: u64,
}

impl ProgressCheck<'_> {
    fn run(&mut self) -> Result<(), Violation> {
        // New members first find each other, and have measured nothing.
        self.elect("a cluster forms", 3 * self.conditions.election_limit_us())?;
        self.term = self.highest_term();
        self.write_large_values()?;
        self.write(Command::LeaseGrant { id: LEASE, ttl_s: LEASE_TTL_S.cast_signed() })?;
        self.wait(4 * SECOND_US)?;
        self.term = None;
        if self.rng.permille(500) {
            self.interrupt_links()?;
        } else {
            self.wait(4 * SECOND_US)?;
        }
        let leader = self.elect("a leader is elected", self.conditions.election_limit_us())?;
        self.world.crash(leader, true);
        self.elect("a silent leader is replaced", self.conditions.election_limit_us())?;
        self.term = self.highest_term();
        self.world.start(leader);
        while self.leader_has_lease() != Some(false) {
            self.write(put(1))?;
            self.wait(SECOND_US / 2)?;
        }
        Ok(())
    }

    fn highest_term(&self) -> Option<u64> {
        self.world.ids().into_iter().filter_map(|id| Some(self.world.status(id)?.term)).max()
    }

    /// `None` without a leader.
    fn leader_has_lease(&self) -> Option<bool> {
        Some(self.world.cluster.leader()?.snapshot().lease(LEASE).is_some())
    }

    /// Lets time pass, and checks the term and the lease.
    fn wait(&mut self, length_us: u64) -> Result<(), Violation> {
        for _ in 0..length_us / STEP_US {
            self.world.run_until(self.world.now_us() + STEP_US);
            if let Some(finding) = self.world.monitor.findings().first() {
                return Err((finding.property, finding.text.clone()));
            }
            if let Some(term) = self.term
                && self.highest_term() > self.term
            {
                return Err(("no election without a fault", format!("term {term} has ended")));
            }
            if self.leader_has_lease() == Some(true) {
                self.lease_age_us += STEP_US;
            }
            // The new leader opens its epoch and commits the expiry, each behind another write.
            let commits_us = SECOND_US / 2 + 4 * self.conditions.round_us();
            if self.lease_age_us > LEASE_TTL_S * SECOND_US + LEASE_GRACE_US + commits_us {
                let text = format!(
                    "a lease of {LEASE_TTL_S} s is alive after {} us with a leader",
                    self.lease_age_us
                );
                return Err(("leases expire on time", text));
            }
        }
        Ok(())
    }

    /// Waits until a write has succeeded, and returns the leader.
    fn elect(&mut self, property: &'static str, limit_us: u64) -> Result<u64, Violation> {
        let end_us = self.world.now_us() + limit_us;
        while self.world.now_us() < end_us {
            if self.world.leader().is_some() {
                let write = self.propose(put(1), end_us - self.world.now_us());
                if self.outcome(write)?.is_ok()
                    && let Some(leader) = self.world.leader()
                {
                    return Ok(leader);
                }
            }
            self.wait(STEP_US)?;
        }
        Err((property, format!("no leader has committed a write within {limit_us} us")))
    }

    fn write_large_values(&mut self) -> Result<(), Violation> {
        let Conditions { values, value_bytes, .. } = self.conditions;
        let limit_us = self.conditions.write_limit_us();
        let mut writes: Vec<_> =
            (0..values).map(|_| self.propose(put(value_bytes), limit_us)).collect();
        for _ in 0..10 {
            writes.push(self.propose(put(1), limit_us));
            self.wait(SECOND_US / 5)?;
        }
        writes.into_iter().try_for_each(|write| self.expect_success(write))
    }

    /// Leaves two short gaps on all links.
    fn interrupt_links(&mut self) -> Result<(), Violation> {
        let ids = self.world.ids();
        for _ in 0..2 {
            for from in &ids {
                ids.iter().for_each(|to| self.world.network.cut(*from, *to));
            }
            self.wait(GAP_US)?;
            self.world.network.restore();
            self.wait(2 * SECOND_US - GAP_US)?;
        }
        Ok(())
    }

    fn write(&mut self, command: Command) -> Result<(), Violation> {
        let write = self.propose(command, self.conditions.write_limit_us());
        self.expect_success(write)
    }

    fn expect_success(&mut self, write: PendingWrite) -> Result<(), Violation> {
        self.outcome(write)?.map_err(|error| ("no write fails without a fault", error))
    }

    /// Sends a command to a random member, or to the leader if that member is not ready.
    fn propose(&mut self, command: Command, limit_us: u64) -> PendingWrite {
        let cluster = &self.world.cluster;
        let (sender, write) = oneshot::channel();
        let ready = cluster.pick(&mut self.rng).filter(|store| store.status().borrow().ready);
        if let Some(store) = ready.or_else(|| cluster.leader()) {
            let deadline = cluster.clock.instant(cluster.clock.now_us() + limit_us);
            cluster.spawner.spawn(WORLD, async move {
                drop(sender.send(store.propose(vec![command], deadline).await))
            });
        }
        write
    }

    fn outcome(&mut self, mut write: PendingWrite) -> Result<Result<(), String>, Violation> {
        loop {
            match write.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) => self.wait(STEP_US)?,
                Err(oneshot::error::TryRecvError::Closed) => {
                    return Ok(Err("no member leads".to_owned()));
                }
                Ok(result) => return Ok(result.map(drop).map_err(|error| error.to_string())),
            }
        }
    }
}

/// Writes a value of this size that does not compress.
pub(super) fn put(bytes: u64) -> Command {
    let mut rng = Rng::new(bytes);
    let value: Bytes = (0..bytes.div_ceil(8)).flat_map(|_| rng.draw().to_le_bytes()).collect();
    let put = Put {
        key: Bytes::from_static(b"lasting"),
        value: Some(value),
        lease: Some(0),
        want_previous: false,
    };
    Command::EtcdTxn(Txn { then: vec![Op::Put(put)], ..Txn::default() })
}
