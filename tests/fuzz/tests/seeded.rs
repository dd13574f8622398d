//! Every fuzz target, on its seeds and on a fixed series of their mutations.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::{RngSeed, TestRunner};

#[test]
fn seeds_are_accepted_and_their_mutations_break_no_property() {
    for target in tests_fuzz::ALL {
        let seeds = (target.seeds)();
        for seed in &seeds {
            assert!(
                (target.check)(seed).is_some(),
                "{}: {}",
                target.name,
                String::from_utf8_lossy(seed)
            );
        }
        // Each edit puts a few bytes of the seed in the place of a few others.
        let edits = vec((any::<Index>(), 0..6_usize, any::<Index>(), 0..6_usize), 1..4);
        let config = ProptestConfig {
            cases: 3000,
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        };
        let result = TestRunner::new(config).run(&(any::<Index>(), edits), |(seed, edits)| {
            let seed = seed.get(&seeds);
            let mut input = seed.clone();
            for (at, removed, from, added) in edits {
                let at = at.index(input.len());
                input.splice(
                    at..input.len().min(at + removed),
                    seed[from.index(seed.len())..].iter().take(added).copied(),
                );
            }
            (target.check)(&input);
            Ok(())
        });
        assert!(result.is_ok(), "{}: {result:?}", target.name);
    }
}
