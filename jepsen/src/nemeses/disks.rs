//! Disk faults: loss of power and of what was not synced, slow syncs, full disks.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::FutureExt;
use futures::future::BoxFuture;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::nemesis::{Fault, Layer, Nemesis, Requirement};
use super::target::{Target, names};
use crate::cluster::disk::Disk;
use crate::common::faults::Impact;
use crate::round::Round;

/// Some masters lose power.
pub static POWER: Nemesis = Nemesis {
    name: "power",
    text: "the power of one, a minority or all fails: what their disks had not synced is gone, or torn",
    layer: Layer::Process,
    requires: Requirement::Disk,
    lasts_ms: (100, 2500),
    draw: |random, masters| {
        // Mostly nothing survives that was not synced; sometimes some pages do, which makes torn
        // writes.
        let kept_percent = [0, 0, 50][random.random_range(0..3)];
        disk(Target::draw_any(random, masters), DiskFault::Power { kept_percent }, random)
    },
};

/// All masters lose power at once.
pub static BLACKOUT: Nemesis = Nemesis {
    name: "blackout",
    text: "the power of all fails at once: what no disk had synced is gone for good",
    layer: Layer::Process,
    requires: Requirement::Disk,
    lasts_ms: (100, 1000),
    draw: |random, masters| {
        let kept_percent = [0, 50][random.random_range(0..2)];
        disk(Target::Masters((0..masters).collect()), DiskFault::Power { kept_percent }, random)
    },
};

/// Syncs are slow.
pub static SLOW: Nemesis = Nemesis {
    name: "slow-disk",
    text: "every sync of the leader's disk, one's, a minority's or all takes 20 to 400 ms longer",
    layer: Layer::Process,
    requires: Requirement::Disk,
    lasts_ms: (1000, 5000),
    draw: |random, masters| {
        let delay = Duration::from_millis(random.random_range(20..400));
        disk(Target::draw_any(random, masters), DiskFault::Slow { delay }, random)
    },
};

/// Syncs do not end for seconds.
pub static STUCK: Nemesis = Nemesis {
    name: "stuck-disk",
    text: "syncs of one disk do not end for seconds",
    layer: Layer::Process,
    requires: Requirement::Disk,
    lasts_ms: (2000, 6000),
    draw: |random, masters| {
        let delay = Duration::from_millis(random.random_range(1500..5000));
        disk(Target::draw_one(random, masters), DiskFault::Slow { delay }, random)
    },
};

/// Disks are full.
pub static FULL: Nemesis = Nemesis {
    name: "full-disk",
    text: "the disks of one or a minority are full for a while",
    layer: Layer::Process,
    requires: Requirement::Disk,
    lasts_ms: (1000, 5000),
    draw: |random, masters| disk(Target::draw_minority(random, masters), DiskFault::Full, random),
};

/// Disks report no free space while writes still succeed, so their masters keep running.
pub static NEARLY_FULL: Nemesis = Nemesis {
    name: "nearly-full",
    text: "the disks of one or a minority have used up their reserve, for longer than a master may stay ready without serving",
    layer: Layer::Process,
    requires: Requirement::Disk,
    lasts_ms: (16_000, 22_000),
    draw: |random, masters| {
        disk(Target::draw_minority(random, masters), DiskFault::NearlyFull, random)
    },
};

/// After a compaction has found no space, RocksDB looks for it every 5 s, and fails checkpoints
/// until then. A master shows no sign of that.
const NO_SPACE_LINGERS: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, Debug)]
enum DiskFault {
    Power { kept_percent: u32 },
    Slow { delay: Duration },
    Full,
    NearlyFull,
}

struct FaultyDisks {
    target: Target,
    kind: DiskFault,
    random: StdRng,
    masters: BTreeSet<usize>,
}

fn disk(target: Target, kind: DiskFault, random: &mut StdRng) -> Box<dyn Fault> {
    let random = StdRng::seed_from_u64(random.random());
    Box::new(FaultyDisks { target, kind, random, masters: BTreeSet::new() })
}

pub(super) fn disk_of(round: &Round, index: usize) -> Result<&Disk> {
    round.cluster.disk(index).context("a master without a simulated disk")
}

impl Fault for FaultyDisks {
    fn prepare<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Impact> {
        async {
            self.masters = self.target.resolve(round).await;
            let names = names(&self.masters);
            let text = match self.kind {
                DiskFault::Power { kept_percent: 0 } => format!("power of {names}"),
                DiskFault::Power { .. } => format!("power of {names}, torn"),
                DiskFault::Slow { delay } => format!("syncs of {names} {delay:?} late"),
                DiskFault::Full => format!("disk of {names} full"),
                DiskFault::NearlyFull => format!("disk of {names} nearly full"),
            };

            let mut impact = Impact::down(text, self.masters.clone());
            if let DiskFault::Slow { .. } = self.kind {
                // A leader with a slow disk slows all clients, until it transfers leadership.
                let leader = round.cluster.leader(Duration::from_millis(500)).await;
                impact.slows = leader.is_ok_and(|leader| self.masters.contains(&leader))
                    || self.masters.len() * 2 > round.cluster.masters();
            }
            impact.needs_repair = matches!(self.kind, DiskFault::NearlyFull);
            // A master exits rather than go on with a disk that does not work.
            if !matches!(self.kind, DiskFault::Power { .. } | DiskFault::NearlyFull) {
                impact.may_exit = self.masters.clone();
            }
            impact
        }
        .boxed()
    }

    fn begin<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        async {
            for index in self.masters.clone() {
                let disk = disk_of(round, index)?;
                match self.kind {
                    DiskFault::Power { .. } => round.cluster.kill(index)?,
                    DiskFault::Slow { delay } => disk.set_sync_delay(delay),
                    DiskFault::Full => disk.set_full(true),
                    DiskFault::NearlyFull => disk.set_nearly_full(true),
                }
            }
            // All masters are killed before the first disk loses data, as when they share a power
            // supply.
            if let DiskFault::Power { kept_percent } = self.kind {
                for index in self.masters.clone() {
                    disk_of(round, index)?.lose_power(&mut self.random, kept_percent);
                }
            }
            Ok(())
        }
        .boxed()
    }

    fn end<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        async {
            for index in self.masters.clone() {
                let disk = disk_of(round, index)?;
                match self.kind {
                    DiskFault::Power { .. } => round.cluster.launch(index)?,
                    DiskFault::Slow { .. } => disk.set_sync_delay(Duration::ZERO),
                    DiskFault::Full => disk.set_full(false),
                    DiskFault::NearlyFull => disk.set_nearly_full(false),
                }
            }
            if let DiskFault::Full = self.kind {
                round.pause(NO_SPACE_LINGERS).await;
            }
            Ok(())
        }
        .boxed()
    }

    /// Waits until the masters vote again: they may have had to rejoin.
    fn recovered<'a>(&'a self, round: &'a Round, limit: Duration) -> BoxFuture<'a, bool> {
        round.cluster.wait_voters(&self.masters, limit).boxed()
    }
}
