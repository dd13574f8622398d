//! The run of one world: workloads and faults, then recovery, then the last checks.

use std::sync::Arc;

use crate::checkers::monitor::{Finding, Monitor};
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::trace::Trace;
use crate::workloads;

/// After the faults have ended, the cluster must have recovered within this time: elections,
/// snapshot installs and the back-off of controllers fit into it one after the other.
const RECOVERY_US: u64 = 30_000_000;
/// After the recovery, watchers must have received everything within this time.
const CATCH_UP_US: u64 = 200_000;

/// The result of a world.
pub struct WorldResult {
    /// Properties that do not hold.
    pub findings: Vec<Finding>,
    /// A hash over the trace and all committed states.
    pub hash: u64,
    /// Everything that happened.
    pub trace: Trace,
    /// How much was done.
    pub totals: Totals,
}

/// How much was done in a world.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    /// Acknowledged writes.
    pub writes: u64,
    /// Answered reads.
    pub reads: u64,
    /// Events and progress that watchers received.
    pub watched: u64,
    /// The last revision.
    pub revision: u64,
    /// The last log index.
    pub index: u64,
    /// Virtual time, microseconds.
    pub time_us: u64,
}

impl Totals {
    fn of(cluster: &Cluster, monitor: &Monitor, now_us: u64) -> Self {
        let log = monitor.log();
        cluster.with_history(|history| Self {
            writes: history.writes.iter().filter(|write| write.outcome.is_some()).count() as u64,
            reads: history.reads.len() as u64,
            watched: history.watches.iter().map(|watch| watch.items.len() as u64).sum(),
            revision: log.revision,
            index: log.index,
            time_us: now_us,
        })
    }
}

/// A world that can be simulated: both kinds are run alike.
pub trait SimulatedWorld {
    /// How often a recovering world is asked whether it has recovered, microseconds.
    const POLL_US: u64;

    /// Runs until a time, or until there is a finding.
    fn run_until(&mut self, end_us: u64);

    /// Ends all faults.
    fn heal(&mut self);

    /// Does what an operator does until the cluster has recovered.
    fn maintain(&mut self) {}

    /// Whether all members serve and have applied the same entries.
    fn has_recovered(&self) -> bool;

    /// The state of every member, in words.
    fn describe(&self) -> String;

    /// The time.
    fn now_us(&self) -> u64;

    /// The monitor.
    fn monitor(&mut self) -> &mut Monitor;

    /// The cluster as clients see it.
    fn cluster(&self) -> &Arc<Cluster>;

    /// The trace so far.
    fn trace(&mut self) -> &mut Trace;
}

/// Runs a world with these workloads until `length_us`, and lets it recover.
pub fn simulate<W: SimulatedWorld>(
    mut world: W,
    seed: u64,
    workloads: &[(usize, u64)],
    length_us: u64,
) -> WorldResult {
    let panics_before = panic_boundary::on_this_thread();
    for (row, clients) in workloads {
        (workloads::ALL[*row].start)(
            world.cluster(),
            &Rng::new(seed).fork(100 + *row as u64),
            *clients,
        );
    }
    world.run_until(length_us);
    if !world.monitor().has_findings() {
        recover(&mut world);
    }
    if !world.monitor().has_findings() {
        world.monitor().end();
    }
    let panics = panic_boundary::on_this_thread() - panics_before;
    if panics > 0 {
        world.monitor().report((0, 0), "nothing panics", format!("{panics} panics were contained"));
    }
    let (now_us, cluster) = (world.now_us(), world.cluster().clone());
    let totals = Totals::of(&cluster, world.monitor(), now_us);
    let trace = std::mem::take(world.trace());
    let hash = trace.hash() ^ world.monitor().hash();
    WorldResult { findings: world.monitor().findings().to_vec(), hash, totals, trace }
}

/// Ends the faults, and waits until all calls have ended and all members agree.
fn recover<W: SimulatedWorld>(world: &mut W) {
    world.heal();
    world.cluster().with_history(|history| history.closing = true);
    let until_us = world.now_us() + RECOVERY_US;
    loop {
        world.run_until(world.now_us() + W::POLL_US);
        world.maintain();
        let busy = world.cluster().with_history(|history| history.busy);
        if world.monitor().has_findings() || (world.has_recovered() && busy == 0) {
            break;
        }
        if world.now_us() >= until_us {
            let waits_for = world.cluster().with_history(|history| history.waits_for.clone());
            let text = format!("{busy} clients are not done {waits_for:?}; {}", world.describe());
            world.monitor().report((0, 0), "the cluster recovers", text);
            return;
        }
    }
    // Watchers catch up.
    world.run_until(world.now_us() + CATCH_UP_US);
}
