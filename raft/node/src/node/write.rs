//! A client's write on this member: from its limits to its outcome. `requests/propose/mod.rs` has the steps
//! in between, and says where the write becomes durable.

use std::time::Instant;

use bytes::Bytes;
use raft_state::store::memory_budget::Exemption;
use raft_state::store::{Interruption, ProposeError, ReadError, Rejection, Store};
use raft_state::{Command, Outcome};
use raft_trace::Span;
use tokio::sync::SemaphorePermit;

use crate::node::metrics::increment;
use crate::node::{Node, STOPPING};
use crate::requests::propose::byte_window::{copied_bytes, derived_bytes_of, window_bytes};
use crate::storage::state::pending_proposals::PendingProposals;
use crate::storage::state::proposal;

/// One proposal may copy at most 1/16 of the memory. Apply holds it three times.
const MEMORY_SHARE: usize = 16;

impl Node {
    /// Returns the outcomes once the commands are committed, and applied on this member.
    pub(super) async fn propose_now(
        &self,
        commands: Vec<Command>,
        exemption: Option<Exemption>,
        deadline: Instant,
    ) -> Result<Vec<Outcome>, ProposeError> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }

        // Both permits are held until the outcome is here.
        let timeouts = &self.context.peers.timeouts;
        let commit_time = || timeouts.round_trip() + timeouts.sync_time();
        let _place = self.manager_window.enter(&commands, commit_time, deadline).await?;
        let _room = self.reserve_bytes(&commands, deadline).await?;

        // After the waits, in which the store may have become full.
        self.check_writable(&commands, exemption).map_err(ProposeError::NotApplied)?;
        if self.key_check.is_needed_for(&commands) {
            Box::pin(self.check_key(deadline)).await.map_err(ProposeError::NotApplied)?;
        }

        let started = tokio::time::Instant::now();
        let span = raft_trace::current().map(|request| Span::child_of(request, "propose"));
        let trace = span.as_ref().map(Span::context);
        let (first, outcomes) = self.pending.add(&commands, trace, |ids, commands| {
            self.check_size(proposal::encode(ids, commands))
        })?;
        drop(commands);

        // From here on the commands may be in a log, so an error may leave their outcome unknown.
        let pending = PendingGuard { pending: &self.pending, first };
        if !self.proposals.send(first).await {
            return Err(pending.stopping());
        }
        match tokio::time::timeout_at(deadline.into(), outcomes).await {
            Ok(Ok(outcomes)) => {
                let taken = started.elapsed();
                self.context.metrics.propose_us.record_duration(taken);
                self.context.metrics.recent_proposals.record(taken);
                Ok(outcomes)
            }
            Ok(Err(_)) => Err(pending.stopping()),
            Err(_) => {
                increment(&self.context.metrics.propose_timeouts);
                Err(pending.fail_with(Rejection::DeadlineExceeded, Interruption::DeadlineExceeded))
            }
        }
    }

    /// Waits until all members have the memory to apply these commands, beside this member's other
    /// proposals.
    async fn reserve_bytes(
        &self,
        commands: &[Command],
        deadline: Instant,
    ) -> Result<Option<SemaphorePermit<'_>>, ProposeError> {
        let state = self.snapshot();
        let bytes: usize = commands.iter().map(|command| copied_bytes(command, &state)).sum();
        drop(state);

        let memory_bytes = self.context.applied.borrow().buffer_memory_bytes;
        let limit = self.context.config.limits.proposal_bytes.max(memory_bytes / MEMORY_SHARE);
        if bytes > limit {
            return Err(ProposeError::NotApplied(Rejection::TooLarge { bytes, limit }));
        }

        let derived: usize = commands.iter().map(derived_bytes_of).sum();
        let window = window_bytes(memory_bytes, self.memory_usage());
        self.byte_window.enter(bytes + derived, window, deadline).await
    }

    /// Fails while this member stops, or the disks or the memory budget have no room for these
    /// commands.
    fn check_writable(
        &self,
        commands: &[Command],
        exemption: Option<Exemption>,
    ) -> Result<(), Rejection> {
        self.refuse_when_stopping().map_err(Rejection::Stopping)?;
        let over_budget = || self.memory_usage()?.check(commands, exemption, || self.snapshot());
        match self.write_refusal.check(commands).or_else(over_budget) {
            Some(refusal) => Err(Rejection::ReadOnly(refusal)),
            None => Ok(()),
        }
    }

    /// Waits until a quorum is known to decrypt what this member encrypts.
    async fn check_key(&self, deadline: Instant) -> Result<(), Rejection> {
        match self.within(deadline, self.key_check.run(&self.context)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(why)) | Err(ReadError::Stopping(why)) => Err(Rejection::Stopping(why)),
            Err(_) => Err(Rejection::DeadlineExceeded),
        }
    }

    fn check_size(&self, encoded: Bytes) -> Result<Bytes, ProposeError> {
        let bytes = encoded.len();
        let limit = self.context.config.limits.proposal_bytes;
        if bytes > limit {
            return Err(ProposeError::NotApplied(Rejection::TooLarge { bytes, limit }));
        }
        Ok(encoded)
    }
}

/// Removes a proposal from those that wait when its caller gives up, also when the caller's future
/// is dropped.
struct PendingGuard<'a> {
    pending: &'a PendingProposals,
    /// The sequence number of its first command.
    first: u64,
}

impl PendingGuard<'_> {
    /// Ends the wait. Only a proposal that is in no log may be reported as not applied. Otherwise:
    /// the client is told that its write failed, and a later leader commits it.
    fn fail_with(self, rejection: Rejection, interruption: Interruption) -> ProposeError {
        let may_be_logged = self.pending.remove(self.first);
        if may_be_logged {
            ProposeError::OutcomeUnknown(interruption)
        } else {
            ProposeError::NotApplied(rejection)
        }
    }

    fn stopping(self) -> ProposeError {
        let why = STOPPING.to_owned();
        self.fail_with(Rejection::Stopping(why.clone()), Interruption::Stopping(why))
    }
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.pending.remove(self.first);
    }
}
