//! A sweep over many seeds, one world a thread at a time, until one fails.

pub mod shrink;
pub mod world_kind;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use planted_bugs::Bug;

use crate::common::rng::Rng;
use crate::overrides::PlanOverrides;
use crate::simulation::{Totals, WorldResult};

use world_kind::WorldKind;

/// The result of a sweep.
#[derive(Default)]
pub struct SweepResult {
    /// Worlds that were run.
    pub worlds: u64,
    /// The lowest seed that failed, with the name of the property.
    pub failed: Option<(u64, &'static str)>,
    /// How much was done in all worlds.
    pub totals: Totals,
    /// A hash over all worlds' hashes, which does not depend on their order.
    pub hash: u64,
}

/// Which seeds are run, and how.
#[derive(Clone, Copy, Debug)]
pub struct Sweep<'a> {
    /// The kind of worlds.
    pub kind: WorldKind<'a>,
    /// The first seed.
    pub from: u64,
    /// The number of seeds.
    pub seeds: u64,
    /// No world is begun after this.
    pub until: Option<Instant>,
    /// Worlds that run at the same time.
    pub threads: usize,
    /// The planted bug.
    pub bug: Option<Bug>,
    /// What differs from the seeds' plans.
    pub overrides: &'a PlanOverrides,
    /// Is called with the results so far now and then, while no world fails.
    pub progress: Option<fn(&SweepResult)>,
}

/// Worlds between two calls of [`Sweep::progress`]: a line every few seconds.
const WORLDS_BETWEEN_PROGRESS: u64 = 2_000;

/// Runs so many model worlds on so many threads.
pub fn sweep_model(from: u64, seeds: u64, threads: usize, bug: Option<Bug>) -> SweepResult {
    let overrides = &PlanOverrides::default();
    Sweep {
        kind: WorldKind::Model,
        from,
        seeds,
        until: None,
        threads,
        bug,
        overrides,
        progress: None,
    }
    .run()
}

impl Sweep<'_> {
    /// Runs the worlds until one fails.
    pub fn run(self) -> SweepResult {
        let Self { kind, from, seeds, until, threads, bug, overrides, progress } = self;
        let next = AtomicU64::new(from);
        let over = AtomicBool::new(false);
        let result = Mutex::new(SweepResult::default());
        std::thread::scope(|scope| {
            for _ in 0..threads.max(1) {
                scope.spawn(|| {
                    while !over.load(Ordering::Relaxed)
                        && until.is_none_or(|until| Instant::now() < until)
                    {
                        let seed = next.fetch_add(1, Ordering::Relaxed);
                        if seed >= from + seeds {
                            return;
                        }
                        let world = kind.run(seed, overrides, bug, 0);
                        let mut result = result.lock().unwrap_or_else(PoisonError::into_inner);
                        result.add(seed, &world);
                        if result.failed.is_some() {
                            over.store(true, Ordering::Relaxed);
                        } else if let Some(progress) = progress
                            .filter(|_| result.worlds.is_multiple_of(WORLDS_BETWEEN_PROGRESS))
                        {
                            progress(&result);
                        }
                    }
                });
            }
        });
        result.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SweepResult {
    fn add(&mut self, seed: u64, world: &WorldResult) {
        self.worlds += 1;
        self.totals.writes += world.totals.writes;
        self.totals.reads += world.totals.reads;
        self.totals.watched += world.totals.watched;
        self.totals.time_us += world.totals.time_us;
        self.hash ^= Rng::new(seed ^ world.hash.rotate_left(32)).draw();
        if let Some(finding) = world.findings.first()
            && self.failed.is_none_or(|(first, _)| seed < first)
        {
            self.failed = Some((seed, finding.property));
        }
    }
}
