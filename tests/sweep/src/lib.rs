//! The sweep: wrong and extreme values in every field, parameter and header of the API, and long
//! lists in every field that is one.
//!
//! What the API accepts is left to the controllers, the scheduler and a node's planners. A finding
//! is a panic, a 500 that kube-apiserver does not give too, an answer that takes more than a
//! second, or a cost that grows faster than its input. Overflows panic in all crates that this
//! reaches (`Cargo.toml`). Times are the thread's processor time, so other programs on the machine
//! change little.
//!
//! The [`memory`] search uses the same seeds on real masters. [`unrelated`] measures one event
//! among many objects.

mod cluster;
mod fields;
mod growth;
pub mod memory;
mod node;
mod places;
mod report;
mod requests;
mod seeds;
pub mod unrelated;
mod values;

use std::sync::atomic::{AtomicUsize, Ordering};

pub use report::Report;
use seeds::Seed;

/// Which cases are run.
#[derive(Clone, Debug)]
pub struct Sample {
    /// Chooses the cases, and the verb of each.
    pub seed: u64,
    /// One case in so many is run.
    pub one_in: u64,
    /// Only cases whose name has this text.
    pub only: String,
}

impl Sample {
    fn draw(&self, case: &str) -> u64 {
        xxhash_rust::xxh3::xxh3_64_with_seed(case.as_bytes(), self.seed)
    }

    fn includes(&self, case: &str) -> bool {
        self.draw(case).is_multiple_of(self.one_in) && case.contains(&self.only)
    }

    /// One of some alternatives, independent of whether the case is included.
    fn choose<T: Copy>(&self, case: &str, alternatives: &[T]) -> T {
        alternatives[(self.draw(case) >> 32) as usize % alternatives.len()]
    }
}

/// A part of the sweep, for one seed.
type Part = fn(&Seed, &Sample, &mut Report);

/// The parts, by name.
pub const PARTS: [&str; 3] = ["fields", "requests", "growth"];
const RUNS: [Part; PARTS.len()] = [fields::run, requests::run, growth::run];

/// Runs a part of the sweep on all processors.
///
/// # Panics
/// When there is no such part.
pub fn run(part: &str, sample: &Sample) -> Report {
    let run = RUNS[PARTS.iter().position(|name| *name == part).expect("a part of the sweep")];
    cluster::record_panics();
    let (seeds, next) = (seeds::all(), AtomicUsize::new(0));
    let work = || {
        let mut report = Report::default();
        while let Some(seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
            run(seed, sample, &mut report);
        }
        report
    };
    std::thread::scope(|scope| {
        // The stack of a master's threads, so that recursion which is too deep there shows here.
        let stack_bytes = 2 << 20;
        let start = |_| {
            std::thread::Builder::new()
                .stack_size(stack_bytes)
                .spawn_scoped(scope, work)
                .expect("a thread")
        };
        let threads: Vec<_> =
            (0..std::thread::available_parallelism().map_or(1, usize::from)).map(start).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("the sweep itself works"))
            .fold(Report::default(), Report::join)
    })
}
