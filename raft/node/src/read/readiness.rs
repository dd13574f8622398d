//! Readiness: whether this member can serve, shown by a linearizable read of its own.
//!
//! A member that was stopped or cut off hears its leader again long before it has what was written meanwhile, and the
//! first messages may have waited in its own buffers. So after it was out of touch it must complete a read before it
//! counts as ready again.

use futures::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::read::read_index::ReadIndexQueue;
use crate::state::applied::AppliedState;

/// Checks the readiness of this member.
pub(crate) struct Readiness {
    read_index: ReadIndexQueue,
    applied: watch::Receiver<AppliedState>,
    state: ReadinessState,
}

enum ReadinessState {
    Unknown,
    /// A read is in progress.
    Reading(JoinHandle<bool>),
    Ready,
}

impl Readiness {
    pub(crate) fn new(read_index: ReadIndexQueue, applied: watch::Receiver<AppliedState>) -> Self {
        Self { read_index, applied, state: ReadinessState::Unknown }
    }

    /// Forgets the last result, and cancels a read in progress: both may be from before this member was out of touch.
    pub(crate) fn reset(&mut self) {
        if let ReadinessState::Reading(read) = std::mem::replace(&mut self.state, ReadinessState::Unknown) {
            read.abort();
        }
    }

    /// Whether a read has succeeded since the last reset. Starts one when none is in progress.
    pub(crate) fn check(&mut self) -> bool {
        match &mut self.state {
            ReadinessState::Ready => return true,
            ReadinessState::Reading(read) if !read.is_finished() => return false,
            ReadinessState::Reading(_) | ReadinessState::Unknown => {}
        }
        if let ReadinessState::Reading(read) = &mut self.state
            && read.now_or_never().is_some_and(|succeeded| succeeded.unwrap_or(false))
        {
            self.state = ReadinessState::Ready;
            return true;
        }
        let (read_index, mut applied) = (self.read_index.clone(), self.applied.clone());
        self.state = ReadinessState::Reading(tokio::spawn(async move {
            let Ok(index) = read_index.request(false).await else { return false };
            applied.wait_for(|applied| applied.index >= index).await.is_ok()
        }));
        false
    }
}

impl Drop for Readiness {
    fn drop(&mut self) {
        self.reset();
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;

    use super::*;

    fn becomes_ready(readiness: &mut Readiness) -> impl Future<Output = ()> {
        std::future::poll_fn(move |context| {
            if readiness.check() {
                return std::task::Poll::Ready(());
            }
            context.waker().wake_by_ref();
            std::task::Poll::Pending
        })
    }

    #[tokio::test]
    async fn a_member_is_ready_once_a_read_since_the_last_reset_is_applied() {
        let (read_index, mut reads) = ReadIndexQueue::new();
        let (applied_sender, applied) = watch::channel(AppliedState::default());
        let mut readiness = Readiness::new(read_index, applied);
        assert!(!readiness.check(), "no read has succeeded yet");
        reads.recv().await.expect("a read").remove(0).confirm(7);
        assert!(!readiness.check(), "what the read must see is not applied");
        applied_sender.send_modify(|applied| applied.index = 7);
        becomes_ready(&mut readiness).await;
        readiness.reset();
        assert!(!readiness.check(), "it was out of touch");
        // A read from before the next reset does not count.
        let before = reads.recv().await.expect("a read").remove(0);
        readiness.reset();
        assert!(!readiness.check());
        before.confirm(7);
        let after = reads.recv().await.expect("another read").remove(0);
        assert!(!readiness.check());
        after.confirm(7);
        becomes_ready(&mut readiness).await;
    }
}
