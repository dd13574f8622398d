//! Applying writes that have a request id, and computing the results of a transaction without the
//! log: for a retry, or because it only reads.

use std::sync::Arc;

use planted_bugs::planted;

use super::ApplyResult;
use crate::{
    Command, Keyring, Lease, Outcome, Refusal, RequestId, RequestRecord, Snapshot, State, Txn,
};

impl State {
    pub(super) fn apply_identified(
        &mut self,
        id: RequestId,
        note: &str,
        command: &Command,
        applied: &mut ApplyResult,
    ) -> Outcome {
        if self.requests.by_key.contains_key(&id.key) {
            return Outcome::Refused(Refusal::PRECONDITION_FAILED);
        }

        let revision_before = self.live.scalars.revision;
        let outcome = self.apply_one(command, applied);

        // The master builds a refused transaction or write of an object again, so that is not yet
        // the outcome of the request.
        let is_built_again =
            matches!(command, Command::Transaction(_)) || !command.object_writes().is_empty();
        let is_final = !matches!(outcome, Outcome::Refused(_)) || !is_built_again;
        if is_final && !planted!(RequestIdForgotten) {
            let record = RequestRecord {
                id,
                revision_before,
                outcome: outcome.without_responses(),
                note: note.into(),
            };
            self.requests.add(
                record,
                self.live.scalars.compacted,
                &mut applied.delta.cluster_metadata,
            );
        }
        outcome
    }

    /// The outcome that a transaction has when it is applied to `before`. Snapshots of the past
    /// have the current leases, so the caller names the leases that the transaction uses.
    pub fn evaluate_txn(
        mut before: Snapshot,
        keyring: Arc<dyn Keyring>,
        txn: &Txn,
        leases: &[i64],
    ) -> Outcome {
        for id in leases {
            before.set_lease(*id, Some(Lease { ttl_s: 1, grant: 0 }));
        }
        let mut scratch = Self { live: before, ..Self::new(keyring) };
        scratch.apply_txn(txn, &mut ApplyResult::default()).unwrap_or_else(Outcome::Refused)
    }
}
