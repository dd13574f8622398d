//! The schedule of faults, drawn from a seed before the round begins.

use std::time::Duration;

use anyhow::{Context, Result};
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use crate::common::random::seeded;
use crate::nemeses::nemesis::{Fault, LAYERS, Layer, Nemesis};
use crate::progress::print;
use crate::round::Round;

/// The time without faults at the beginning.
const CALM_BEFORE_MS: u64 = 1500;
/// The shortest and longest time between two faults of a layer.
const BETWEEN_MS: (u64, u64) = (1000, 4500);
/// How long a layer waits for the masters of its last fault to serve again before the next one.
const RECOVERY_LIMIT: Duration = Duration::from_secs(20);
/// How long it then waits, after each of its faults, for all masters: enough to ask them a few times.
const RECHECK_LIMIT: Duration = Duration::from_secs(1);
/// How long after its last scheduled fault a layer may still begin one. Recoveries delay the
/// faults, and take longer as the store grows. This lets a short round have all of its faults
/// on a slow machine.
const OVERTIME: Duration = Duration::from_secs(120);

/// The error of a run that would pass without having tested anything.
pub const NO_FAULT: &str = "no fault was injected: raise --minutes, or choose another --nemesis";

/// A scheduled fault.
pub struct Step {
    /// The earliest time at which it begins.
    pub at: Duration,
    /// How long it lasts at least. It stays until the majority has served.
    pub length: Duration,
    pub nemesis: &'static Nemesis,
    pub fault: Box<dyn Fault>,
}

/// Draws the faults of each layer for a round of this length. Every nemesis has its turn before any
/// has its second.
pub fn draw(
    seed: u64,
    length: Duration,
    masters: usize,
    nemeses: &[&'static Nemesis],
) -> Vec<Vec<Step>> {
    let draw_layer = |layer: &Layer| {
        let of_layer: Vec<_> =
            nemeses.iter().copied().filter(|nemesis| nemesis.layer == *layer).collect();
        draw_sequence(&mut seeded(seed, &format!("{layer:?}")), length, masters, &of_layer)
    };
    LAYERS.iter().map(draw_layer).collect()
}

/// Draws faults that never overlap.
pub fn draw_sequence(
    random: &mut StdRng,
    length: Duration,
    masters: usize,
    all: &[&'static Nemesis],
) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut turn: Vec<&'static Nemesis> = Vec::new();
    let mut at = CALM_BEFORE_MS;
    while !all.is_empty() {
        if turn.is_empty() {
            turn.extend(all);
            turn.shuffle(random);
        }
        let Some(nemesis) = turn.pop() else { break };
        at += random.random_range(BETWEEN_MS.0..=BETWEEN_MS.1);
        let lasts = random.random_range(nemesis.lasts_ms.0..=nemesis.lasts_ms.1);
        if Duration::from_millis(at + lasts) > length {
            break;
        }

        let fault = (nemesis.draw)(random, masters);
        steps.push(Step {
            at: Duration::from_millis(at),
            length: Duration::from_millis(lasts),
            nemesis,
            fault,
        });
        at += lasts;
    }
    steps
}

/// Injects the faults of one layer, each at its time, or as soon as the cluster has recovered from
/// the one before.
///
/// # Errors
/// When a fault cannot be injected or ended: that is a failure of the test, not of the cluster.
pub async fn run(round: &Round, steps: Vec<Step>) -> Result<()> {
    let deadline = steps.last().map_or(Duration::ZERO, |last| last.at + OVERTIME);
    // Faults that have not recovered in time, perhaps because another layer kept a master down.
    let mut overdue: Vec<usize> = Vec::new();
    for mut step in steps {
        round.pause(step.at.saturating_sub(round.recorder.now())).await;
        if round.is_over() {
            break;
        }
        if round.recorder.now() > deadline {
            print(&format!(
                "{} and the later faults of its layer are too late for this round",
                step.nemesis.name
            ));
            break;
        }

        let network = if step.nemesis.layer == Layer::Network {
            Some(round.network.lock().await)
        } else {
            None
        };
        let name = step.nemesis.name;
        let impact = step.fault.prepare(round).await;
        let affected = impact.affected(round.cluster.masters());
        let number = round.faults.begin(name, impact, round.recorder.now());
        step.fault.begin(round).await.with_context(|| format!("nemesis {name} begins"))?;
        tokio::join!(round.pause(step.length), round.expect_service());
        step.fault.end(round).await.with_context(|| format!("nemesis {name} ends"))?;
        round.faults.end(number, round.recorder.now());
        drop(network);

        let recovery = async {
            let limit = round.limit(RECOVERY_LIMIT);
            let masters = futures::future::join_all(
                affected.iter().map(|index| round.has_recovered(*index, limit)),
            );
            if !masters.await.contains(&false) && step.fault.recovered(round, limit).await {
                round.faults.recover(number, round.recorder.now());
            } else {
                overdue.push(number);
            }
            // No time limit holds while a fault counts, so one must not count for ever.
            if !overdue.is_empty() && round.cluster.wait_all_voters(RECHECK_LIMIT).await {
                for number in overdue.drain(..) {
                    round.faults.recover(number, round.recorder.now());
                }
            }
        };
        tokio::join!(recovery, round.expect_service());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemeses::ALL;

    #[test]
    fn a_seed_fixes_the_schedule() {
        let shape = |seed| -> Vec<(Duration, &str)> {
            draw(seed, Duration::from_secs(60), 3, ALL)
                .iter()
                .flatten()
                .map(|s| (s.at, s.nemesis.name))
                .collect()
        };
        assert_eq!(shape(7), shape(7));
        assert_ne!(shape(7), shape(8));
    }

    #[test]
    fn every_nemesis_gets_a_turn_within_the_round() {
        let length = Duration::from_secs(600);
        let steps = draw(3, length, 5, ALL);
        for nemesis in ALL {
            assert!(
                steps.iter().flatten().any(|step| step.nemesis.name == nemesis.name),
                "{}",
                nemesis.name
            );
        }
        assert!(steps.iter().flatten().all(|step| step.at + step.length <= length));
    }
}
