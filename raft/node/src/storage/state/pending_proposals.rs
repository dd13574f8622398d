//! The proposals that this member took from its callers, until their outcomes are applied here.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_state::{Command, CommandId, Outcome};
use raft_trace::SpanContext;
use tokio::sync::{Notify, oneshot};

use crate::storage::state::proposal::ProposalIds;

/// Where the caller of `propose` gets its outcomes.
pub(crate) type Outcomes = oneshot::Receiver<Vec<Outcome>>;

/// Proposals by the sequence number of their first command.
///
/// Outcomes come from this member's own state machine, whichever leader put the commands in the log
/// and however often: for a repeated id the state machine returns the first outcome again.
pub(crate) struct PendingProposals {
    boot_id: u64,
    table: Mutex<ProposalTable>,
    resend: Notify,
}

struct ProposalTable {
    /// The next sequence number.
    next: u64,
    /// The member has stopped.
    closed: bool,
    waiting: BTreeMap<u64, PendingProposal>,
}

struct PendingProposal {
    commands: usize,
    encoded: Bytes,
    /// The span that it is part of, when it is traced.
    trace: Option<SpanContext>,
    /// How many attempts may have put it into a log.
    attempts: usize,
    /// `None` once the member stops.
    done: Option<oneshot::Sender<Vec<Outcome>>>,
}

impl PendingProposals {
    pub(crate) fn new(boot_id: u64) -> Self {
        Self {
            boot_id,
            table: Mutex::new(ProposalTable { next: 1, closed: false, waiting: BTreeMap::new() }),
            resend: Notify::new(),
        }
    }

    /// Names this run of the member in command ids.
    pub(crate) fn boot_id(&self) -> u64 {
        self.boot_id
    }

    /// Adds a proposal: gives its commands ids and encodes them. Returns the first sequence number,
    /// and where the outcomes arrive.
    pub(crate) fn add<E>(
        &self,
        commands: &[Command],
        trace: Option<SpanContext>,
        encode: impl FnOnce(ProposalIds, &[Command]) -> Result<Bytes, E>,
    ) -> Result<(u64, Outcomes), E> {
        let (done, outcomes) = oneshot::channel();
        let count = commands.len();

        let ids = {
            let mut table = self.table.lock();
            let first = table.next;
            table.next += count as u64;
            let low_water =
                table.waiting.first_key_value().map_or(first, |(lowest, _)| *lowest) - 1;
            // The proposal is added before it is encoded, so that the low-water mark of no later
            // proposal passes it.
            let encoded = Bytes::new();
            let done = if table.closed { None } else { Some(done) };
            table.waiting.insert(
                first,
                PendingProposal { commands: count, encoded, trace, attempts: 0, done },
            );
            ProposalIds { boot: self.boot_id, first, low_water }
        };

        let encoded = match encode(ids, commands) {
            Ok(encoded) => encoded,
            Err(error) => {
                self.remove(ids.first);
                return Err(error);
            }
        };
        if let Some(waiting) = self.table.lock().waiting.get_mut(&ids.first) {
            waiting.encoded = encoded;
        }
        Ok((ids.first, outcomes))
    }

    /// Removes a proposal that nobody waits for any longer: no log gets it from now on. Returns
    /// whether a log may have it already.
    pub(crate) fn remove(&self, first: u64) -> bool {
        // A proposal that is missing has just been applied.
        self.table.lock().waiting.remove(&first).is_none_or(|waiting| waiting.attempts > 0)
    }

    /// Begins an attempt to put a proposal into a log. False when nobody waits for it any longer:
    /// then it must not be sent.
    pub(crate) fn begin_attempt(&self, first: u64) -> bool {
        let mut table = self.table.lock();
        match table.waiting.get_mut(&first) {
            Some(waiting) if waiting.done.is_some() => {
                waiting.attempts += 1;
                true
            }
            _ => false,
        }
    }

    /// Records that an attempt has ended without putting the proposal into a log.
    pub(crate) fn cancel_attempt(&self, first: u64) {
        if let Some(waiting) = self.table.lock().waiting.get_mut(&first) {
            waiting.attempts -= 1;
        }
    }

    /// The encoding of a pending proposal, and the span that it is part of.
    pub(crate) fn encoded(&self, first: u64) -> Option<(Bytes, Option<SpanContext>)> {
        let table = self.table.lock();
        let waiting = table.waiting.get(&first).filter(|waiting| !waiting.encoded.is_empty())?;
        Some((waiting.encoded.clone(), waiting.trace))
    }

    /// The first sequence numbers of all proposals.
    pub(crate) fn waiting(&self) -> Vec<u64> {
        self.table.lock().waiting.keys().copied().collect()
    }

    /// Makes the router send all pending proposals again.
    pub(crate) fn request_resend(&self) {
        self.resend.notify_one();
    }

    /// Waits for the next call of [`PendingProposals::request_resend`], or returns at once if there
    /// was one since the last time.
    pub(crate) async fn resend_requested(&self) {
        self.resend.notified().await;
    }

    /// Ends all waits, including those of later proposals. From then on no log gets a proposal, and
    /// no caller gets an outcome.
    pub(crate) fn close(&self) {
        let mut table = self.table.lock();
        table.closed = true;
        for waiting in table.waiting.values_mut() {
            waiting.done = None;
        }
    }

    /// Completes a proposal with the outcomes of its commands, in their order.
    pub(crate) fn complete(&self, first: u64, outcomes: Vec<Outcome>) {
        let waiting = self.table.lock().waiting.remove(&first);
        let Some(waiting) = waiting else { return };
        assert_eq!(waiting.commands, outcomes.len(), "a proposal is applied as a whole");
        if let Some(done) = waiting.done {
            // Sending fails if the caller has just given up.
            let _ = done.send(outcomes);
        }
    }

    /// As [`PendingProposals::complete`], when `first` is the id of one of this member's proposals.
    pub(crate) fn complete_applied(
        &self,
        first: CommandId,
        outcomes: impl FnOnce() -> Vec<Outcome>,
    ) {
        if first.boot == self.boot_id {
            self.complete(first.sequence, outcomes());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    fn add(pending: &PendingProposals, commands: usize) -> (ProposalIds, Outcomes) {
        let mut seen = None;
        let commands = vec![Command::Compact { revision: 1 }; commands];
        let (.., outcomes) = pending
            .add(&commands, None, |ids, _| {
                seen = Some(ids);
                Ok::<_, Infallible>(Bytes::from_static(b"x"))
            })
            .expect("infallible");
        (seen.expect("ids"), outcomes)
    }

    #[test]
    fn the_low_water_mark_is_below_the_oldest_pending_proposal() {
        let pending = PendingProposals::new(7);
        let (a, _a) = add(&pending, 3);
        let (b, _b) = add(&pending, 1);
        assert_eq!(a, ProposalIds { boot: 7, first: 1, low_water: 0 });
        assert_eq!(b, ProposalIds { boot: 7, first: 4, low_water: 0 });
        pending.complete(1, vec![Outcome::Compacted { revision: 1 }; 3]);
        let (c, _c) = add(&pending, 2);
        assert_eq!(c, ProposalIds { boot: 7, first: 5, low_water: 3 });
        pending.remove(4);
        pending.remove(5);
        let (d, _d) = add(&pending, 1);
        assert_eq!(d, ProposalIds { boot: 7, first: 7, low_water: 6 });
    }

    #[test]
    fn a_proposal_may_be_in_a_log_unless_all_attempts_were_cancelled() {
        let pending = PendingProposals::new(7);
        let check = |what: &str, attempts: &dyn Fn(u64), may_be: bool| {
            let (ids, _outcomes) = add(&pending, 1);
            attempts(ids.first);
            assert_eq!(pending.remove(ids.first), may_be, "{what}");
            assert!(!pending.begin_attempt(ids.first), "{what}: nobody waits for it");
        };
        check("waiting for a leader", &|_| {}, false);
        check("sent", &|first| assert!(pending.begin_attempt(first)), true);
        let refused = |first| {
            assert!(pending.begin_attempt(first));
            pending.cancel_attempt(first);
        };
        check("refused", &refused, false);
        let again = |first| {
            assert!(pending.begin_attempt(first));
            refused(first);
        };
        check("sent twice, refused once", &again, true);
        check(
            "applied",
            &|first| pending.complete(first, vec![Outcome::Compacted { revision: 1 }]),
            true,
        );
    }

    #[test]
    fn no_log_gets_a_proposal_after_close() {
        let pending = PendingProposals::new(7);
        let (early, mut outcomes) = add(&pending, 1);
        pending.close();
        assert!(
            outcomes.try_recv().is_err_and(|error| error == oneshot::error::TryRecvError::Closed)
        );
        let (late, mut outcomes) = add(&pending, 1);
        assert!(
            outcomes.try_recv().is_err_and(|error| error == oneshot::error::TryRecvError::Closed)
        );
        for ids in [early, late] {
            assert!(!pending.begin_attempt(ids.first) && !pending.remove(ids.first));
        }
    }

    #[test]
    fn only_this_boots_proposals_get_outcomes() {
        let pending = PendingProposals::new(7);
        let (ids, mut outcomes) = add(&pending, 1);
        pending.complete_applied(CommandId { boot: 8, sequence: ids.first }, || {
            unreachable!("another boot")
        });
        assert!(outcomes.try_recv().is_err());
        pending.complete_applied(CommandId { boot: 7, sequence: ids.first }, || {
            vec![Outcome::Compacted { revision: 2 }]
        });
        assert_eq!(outcomes.try_recv(), Ok(vec![Outcome::Compacted { revision: 2 }]));
        assert!(pending.waiting().is_empty());
    }
}
