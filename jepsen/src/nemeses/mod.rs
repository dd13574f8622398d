//! Nemeses: the faults of the black-box test, one a file, one row each in [`ALL`].

mod backup;
mod clocks;
mod closed_ports;
mod compaction;
mod data_loss;
mod demote;
mod disks;
mod install;
mod join;
mod kill;
mod machines_off;
pub mod member_update;
pub mod nemesis;
mod packets;
mod partitions;
mod pause;
mod replace;
mod restart;
mod rolling;
mod target;
mod unplug;
mod upgrade;

pub use data_loss::damage;
use nemesis::Nemesis;

pub static ALL: &[&Nemesis] = &[
    &kill::NEMESIS,
    &machines_off::NEMESIS,
    &pause::NEMESIS,
    &pause::FOLLOWERS,
    &pause::LONG,
    &install::NEMESIS,
    &restart::NEMESIS,
    &rolling::NEMESIS,
    &upgrade::NEMESIS,
    &disks::POWER,
    &disks::BLACKOUT,
    &disks::SLOW,
    &disks::STUCK,
    &disks::FULL,
    &disks::NEARLY_FULL,
    &damage::BIT,
    &damage::STATES,
    &damage::BESIDE_OFF,
    &damage::BESIDE_FULL,
    &partitions::HALVES,
    &partitions::BRIDGE,
    &partitions::ONE_WAY,
    &partitions::LEADER_ALONE,
    &partitions::FLAPPING,
    &closed_ports::NEMESIS,
    &packets::LATENCY,
    &packets::REORDERING,
    &packets::LOSS,
    &unplug::NEMESIS,
    &clocks::JUMP,
    &clocks::DRIFT,
    &data_loss::wipe::NEMESIS,
    &data_loss::rollback::NEMESIS,
    &data_loss::mixed::NEMESIS,
    &data_loss::unmounted::NEMESIS,
    &replace::NEMESIS,
    &join::NEMESIS,
    &demote::NEMESIS,
    &member_update::NEMESIS,
    &compaction::NEMESIS,
    &backup::NEMESIS,
];

/// The nemeses that `--sample` leaves out: each would fill half of its round, or is there for a
/// check of durations.
pub const BEYOND_SAMPLE: [&str; 10] = [
    "damage-and-full",
    "damage-and-off",
    "damaged-states",
    "disk-loss",
    "member-update",
    "nearly-full",
    "pause-followers",
    "pause-long",
    "replace",
    "unmounted",
];

/// Finds a nemesis by its name.
pub fn find(name: &str) -> Option<&'static Nemesis> {
    ALL.iter().copied().find(|nemesis| nemesis.name == name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn nemeses_have_unique_names() {
        let names: BTreeSet<&str> = ALL.iter().map(|nemesis| nemesis.name).collect();
        assert_eq!(names.len(), ALL.len());
    }
}
