//! The retry window: outcomes of recent commands, so that a command that arrives twice is applied
//! once.
//!
//! This is the session table of the Raft dissertation (section 6.3), with one session for each
//! process of a master.

use std::collections::BTreeMap;

use crate::command::CommandId;
use crate::outcome::{Outcome, Refusal};
use crate::state_hash::digest_numbers;

/// Outcomes kept for one boot: far more than a master can have in flight within a deadline.
const OUTCOMES_PER_BOOT_MAX: usize = 65_536;

/// The outcomes of one boot of one master.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Boot {
    /// Outcomes up to this sequence are dropped: the master does not need them.
    low_water: u64,
    outcomes: BTreeMap<u64, Outcome>,
}

/// The outcomes of all boots. Replicated state: the commands carry the low-water marks that trim
/// it, so that it is equal on all replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetryWindow {
    boots: BTreeMap<u64, Boot>,
    /// Wrapping sum of the digests of all outcomes and marks.
    sum: u128,
}

impl RetryWindow {
    /// The outcome of a command that was applied before; `OutcomeUnknown` when it may have been,
    /// and its outcome is dropped.
    pub fn outcome(&self, id: CommandId) -> Option<Outcome> {
        let boot = self.boots.get(&id.boot)?;
        if let Some(outcome) = boot.outcomes.get(&id.sequence) {
            return Some(outcome.clone());
        }
        (id.sequence <= boot.low_water).then_some(Outcome::Refused(Refusal::OutcomeUnknown))
    }

    pub fn remember(&mut self, id: CommandId, outcome: Outcome) {
        self.sum = self.sum.wrapping_add(outcome.digest(id));
        let outcomes = &mut self.boots.entry(id.boot).or_default().outcomes;
        if let Some(before) = outcomes.insert(id.sequence, outcome) {
            self.sum = self.sum.wrapping_sub(before.digest(id));
        }
    }

    /// Adds all outcomes and marks to the lists of a [delta](crate::StateDelta).
    pub(crate) fn add_to(
        &self,
        remembered: &mut Vec<(u64, u64, Outcome)>,
        forgotten: &mut Vec<(u64, u64)>,
    ) {
        for (id, boot) in &self.boots {
            let outcomes = boot.outcomes.iter();
            remembered
                .extend(outcomes.map(|(sequence, outcome)| (*id, *sequence, outcome.clone())));
            forgotten.push((*id, boot.low_water));
        }
    }

    /// The part of the state's hash that the window adds.
    pub fn sum(&self) -> u128 {
        self.sum
    }

    /// Drops the outcomes of a boot up to `low_water`, and the oldest ones in excess of
    /// `OUTCOMES_PER_BOOT_MAX`. Returns the new low-water mark if it rose.
    pub fn forget(&mut self, boot: u64, low_water: u64) -> Option<u64> {
        let entry = self.boots.entry(boot).or_default();
        let excess = entry.outcomes.len().saturating_sub(OUTCOMES_PER_BOOT_MAX);
        let last_excess =
            if excess > 0 { entry.outcomes.keys().nth(excess - 1).copied() } else { None };
        let mark = low_water.max(last_excess.unwrap_or(0));
        if mark <= entry.low_water {
            return None;
        }

        self.sum = self.sum.wrapping_sub(digest_of_mark(boot, entry.low_water));
        self.sum = self.sum.wrapping_add(digest_of_mark(boot, mark));
        entry.low_water = mark;

        while let Some(first) = entry.outcomes.first_entry().filter(|first| *first.key() <= mark) {
            let (sequence, outcome) = first.remove_entry();
            self.sum = self.sum.wrapping_sub(outcome.digest(CommandId { boot, sequence }));
        }
        Some(mark)
    }
}

/// Digest of a low-water mark; 0 for a boot without one.
fn digest_of_mark(boot: u64, mark: u64) -> u128 {
    match mark {
        0 => 0,
        mark => digest_numbers(b'W', &[boot, mark]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(sequence: u64) -> CommandId {
        CommandId { boot: 7, sequence }
    }

    #[test]
    fn a_retry_gets_its_outcome_until_that_is_dropped() {
        let mut window = RetryWindow::default();
        assert_eq!(window.outcome(id(1)), None);
        window.remember(id(1), Outcome::Done { revision: 5 });
        window.remember(id(2), Outcome::Done { revision: 6 });
        assert_eq!(window.outcome(id(1)), Some(Outcome::Done { revision: 5 }));
        assert_eq!(window.forget(7, 1), Some(1));
        assert_eq!(window.forget(7, 1), None);
        assert_eq!(window.outcome(id(1)), Some(Outcome::Refused(Refusal::OutcomeUnknown)));
        assert_eq!(window.outcome(id(2)), Some(Outcome::Done { revision: 6 }));
        assert_eq!(window.outcome(id(3)), None);
    }

    #[test]
    fn the_window_is_bounded_without_low_water_marks() {
        let mut window = RetryWindow::default();
        for sequence in 1..=OUTCOMES_PER_BOOT_MAX as u64 + 10 {
            window.remember(id(sequence), Outcome::Done { revision: sequence });
            window.forget(7, 0);
        }
        assert_eq!(window.outcome(id(10)), Some(Outcome::Refused(Refusal::OutcomeUnknown)));
        assert_eq!(window.outcome(id(11)), Some(Outcome::Done { revision: 11 }));
    }
}
