//! Applying a transaction over objects and keys.

use super::ApplyResult;
use crate::txn::{Op, OpResponses, Txn};
use crate::{Outcome, Refusal, State, Transaction};

impl State {
    pub(super) fn apply_transaction(
        &mut self,
        transaction: &Transaction,
        applied: &mut ApplyResult,
    ) -> Result<Outcome, Refusal> {
        let Transaction { keys, objects, charges, reads } = transaction;
        let revision = self.live.scalars.revision;
        if !keys.compares.iter().all(|compare| compare.holds(&self.live)) {
            return Ok(Outcome::Txn { revision, succeeded: false, responses: OpResponses(None) });
        }

        let conflict = || Refusal::Conflict { mod_revision: revision };
        let version = |key: &[u8]| self.live.get(key).map(|entry| entry.mod_revision);
        if reads.iter().any(|(key, read)| version(key) != Some(*read)) {
            return Err(conflict());
        }
        let usages = self.usages_after(charges).ok_or_else(conflict)?;

        // The compares are of the state before the objects.
        let writes = Txn { then: keys.then.clone(), ..Txn::default() };
        let revisions = objects.len() + usize::from(self.changes_keys(&writes));
        let mut remaining = u16::try_from(revisions).map_err(|_| conflict())?;
        let outcome = self.all_or_nothing(applied, |state, applied| {
            for object in objects {
                remaining -= 1;
                state.write_object(object, remaining, applied).map_err(
                    |refusal| match refusal {
                        Refusal::Exists { .. } | Refusal::NotFound => conflict(),
                        other => other,
                    },
                )?;
            }
            state.apply_txn(&writes, applied)
        })?;
        self.unwritten.add(usages);
        Ok(outcome)
    }

    /// Whether these puts and deletions take a revision.
    fn changes_keys(&self, writes: &Txn) -> bool {
        writes.then.iter().any(|op| match op {
            Op::Put(_) => true,
            Op::Delete(delete) => self.live.between(&delete.keys).next().is_some(),
            Op::Range(_) | Op::Txn(_) => false,
        })
    }
}
