//! The commit index travels with the next entry, where one is about to follow.
//!
//! openraft tells each follower of each commit in a message of its own, which doubles the messages of a client that
//! writes one value after the other. While entries follow each other closely, such a message is held for a moment, and
//! the next one takes its place. A follower that has asked for anything of late waits for commits, and gets them at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// How long a commit index is held: watches on that follower are so much later, at most.
const DELAY_MAX: Duration = Duration::from_millis(3);

/// A follower counts as waiting for so long after its last proposal or read.
const WAITING_FOR: Duration = Duration::from_millis(100);

/// When each follower last forwarded a proposal or asked for a read index.
#[derive(Clone, Default)]
pub(crate) struct FollowerRequests(Arc<Mutex<BTreeMap<u64, watch::Sender<Option<Instant>>>>>);

impl FollowerRequests {
    /// A request of this follower has arrived.
    pub(crate) fn record(&self, follower: u64) {
        self.0.lock().entry(follower).or_default().send_replace(Some(Instant::now()));
    }

    pub(crate) fn subscribe(&self, follower: u64) -> watch::Receiver<Option<Instant>> {
        self.0.lock().entry(follower).or_default().subscribe()
    }
}

/// Leaves out messages without entries that the next message outdates soon enough.
pub(crate) fn coalesce<S: Stream + Unpin>(
    messages: S,
    has_entries: fn(&S::Item) -> bool,
    last_request: watch::Receiver<Option<Instant>>,
) -> impl Stream<Item = S::Item> {
    // When the last two messages with entries were sent.
    let sent = [None::<Instant>; 2];
    stream::unfold(
        (messages.fuse(), last_request, sent),
        move |(mut messages, mut last_request, mut sent)| async move {
            let mut message = messages.next().await?;
            let is_waiting = last_request.borrow_and_update().is_some_and(|at| at.elapsed() < WAITING_FOR);
            let is_busy = matches!(sent, [Some(before), Some(last)] if last - before <= DELAY_MAX);
            let deadline = Instant::now() + DELAY_MAX;
            while is_busy && !is_waiting && !has_entries(&message) {
                tokio::select! {
                    biased;
                    next = messages.next() => match next {
                        Some(next) => message = next,
                        None => break,
                    },
                    _ = last_request.changed() => break,
                    () = sleep_until(deadline) => break,
                }
            }
            if has_entries(&message) {
                sent = [sent[1], Some(Instant::now())];
            }
            Some((message, (messages, last_request, sent)))
        },
    )
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;

    /// What is sent, as `what@ms`, of entries (`e`), commits (`c`), and beside requests of the follower (`r`).
    async fn sent(script: &'static str) -> String {
        let (sender, messages) = mpsc::unbounded_channel();
        let (requests, begun) = (FollowerRequests::default(), Instant::now());
        let has_entries = |message: &&str| *message == "e";
        let sent = coalesce(UnboundedReceiverStream::new(messages), has_entries, requests.subscribe(2));
        let sent = sent.map(|message| format!("{message}@{}", begun.elapsed().as_millis())).collect::<Vec<_>>();
        let play = async move {
            for (what, at_ms) in script.split(' ').filter_map(|step| step.split_once('@')) {
                sleep_until(begun + Duration::from_millis(at_ms.parse().unwrap())).await;
                match what {
                    "r" => requests.record(2),
                    _ => sender.send(what).unwrap(),
                }
            }
            sleep_until(begun + Duration::from_secs(1)).await;
        };
        tokio::join!(sent, play).0.join(" ")
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_is_held_only_between_close_entries_while_nobody_waits() {
        for (what, script, expected) in [
            ("single writes", "e@0 c@1 e@10 c@11", "e@0 c@1 e@10 c@11"),
            ("close writes", "e@0 c@1 e@2 c@3 e@4 c@5", "e@0 c@1 e@2 e@4 c@8"),
            ("a later commit does not wait longer", "e@0 e@1 c@2 c@4", "e@0 e@1 c@5"),
            ("a follower that asked", "r@0 e@1 e@2 c@3", "e@1 e@2 c@3"),
            ("one that asked long ago", "r@0 e@201 e@202 c@203", "e@201 e@202 c@206"),
            ("one that asks meanwhile", "e@0 e@1 c@2 r@3", "e@0 e@1 c@3"),
        ] {
            assert_eq!(sent(script).await, expected, "{what}");
        }
    }
}
