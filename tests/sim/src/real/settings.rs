//! The settings of a real world.

use raft_node::{Autopilot, Compaction, Limits, Scrub, Timing};

use crate::common::link::LinkConditions;

/// What a world is made with.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The seed of all random numbers.
    pub seed: u64,
    /// Voters at the beginning.
    pub members: u64,
    /// Heartbeat and election timeouts.
    pub timing: Timing,
    /// When snapshots are made, and how large entries get.
    pub limits: Limits,
    /// When old revisions are compacted.
    pub compaction: Compaction,
    /// When members count as alive and as caught up.
    pub autopilot: Autopilot,
    /// How often the log is checked.
    pub scrub: Scrub,
    /// The network between faults.
    pub links: LinkConditions,
    /// How long a sync of the disk takes, shortest and longest, microseconds.
    pub sync_us: (u64, u64),
    /// Whether a loss of power may leave part of what was not synced.
    pub torn_writes: bool,
    /// The time between two flushes of the state.
    pub flush_us: u64,
    /// The largest error of a clock's rate, in millionths.
    pub drift_ppm: u64,
}
