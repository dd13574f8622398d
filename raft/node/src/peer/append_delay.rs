//! While entries follow each other closely, a follower that nobody waits for gets fewer, larger messages.
//!
//! openraft sends each entry and each commit to each follower at once. Each costs the follower a wake-up, and a sync or an apply.
//! So two things are held for a moment: a new commit index, and the entries for a follower without whose answer the last commit came
//! about. The followers whose answers made that commit are a quorum with the leader, and get their entries at once. If one of
//! them fails, the delay ends, and the follower that answers in its place is no longer held.
//!
//! A follower gets everything at once while it waits for the commit of a proposal of its own, and if it has read of late. If it is a
//! quorum with the leader, an entry with its proposal alone is held for all others.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::stream::{self, Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use planted_bugs::planted;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::log::entry::entry_size;
use crate::types::{LogId, TypeConfig};

/// Entries follow each other closely when they are so far apart at most. An entry that is not committed is held for so long: by this
/// one write is later when another follower fails.
const CLOSE: Duration = Duration::from_millis(3);

/// How long anything is held: watches on that follower are so much later.
const DELAY_MAX: Duration = Duration::from_millis(10);

/// A follower counts as waiting for so long after its last read.
const WAITING_FOR: Duration = Duration::from_millis(100);

/// So many bytes are worth a message and a sync of their own.
const HELD_BYTES_MAX: usize = 256 << 10;

type Message = AppendEntriesRequest<TypeConfig>;

/// What each follower has asked for.
#[derive(Clone, Default)]
pub(crate) struct FollowerRequests {
    followers: Arc<Mutex<BTreeMap<u64, Requests>>>,
    is_left_to_proposer: Arc<AtomicBool>,
}

#[derive(Default)]
struct Requests {
    last_read: watch::Sender<Option<Instant>>,
    proposals: OpenProposal,
}

/// A forwarded proposal that has no result yet. Its clones are counted.
#[derive(Clone, Default)]
pub(crate) struct OpenProposal(Arc<()>);

/// The requests of one follower, as they change.
pub(crate) struct Subscription {
    last_read: watch::Receiver<Option<Instant>>,
    proposals: Weak<()>,
    is_left_to_proposer: Arc<AtomicBool>,
}

impl FollowerRequests {
    /// This follower has asked for a read index.
    pub(crate) fn record_read(&self, follower: u64) {
        self.followers.lock().entry(follower).or_default().last_read.send_replace(Some(Instant::now()));
    }

    /// This follower has forwarded a proposal. That sends nothing: what is held goes with the proposal's entry, and shares its sync.
    pub(crate) fn open_proposal(&self, follower: u64) -> OpenProposal {
        self.followers.lock().entry(follower).or_default().proposals.clone()
    }

    /// Tells whether the follower that waits for the next entry is enough for its commit. A stream that takes this for another entry
    /// costs a message, or a delay of [`CLOSE`].
    pub(crate) fn announce_entry(&self, is_left_to_proposer: bool) {
        self.is_left_to_proposer.store(is_left_to_proposer, Ordering::Relaxed);
    }

    pub(crate) fn subscribe(&self, follower: u64) -> Subscription {
        let mut followers = self.followers.lock();
        let Requests { last_read, proposals } = followers.entry(follower).or_default();
        Subscription {
            last_read: last_read.subscribe(),
            proposals: Arc::downgrade(&proposals.0),
            is_left_to_proposer: self.is_left_to_proposer.clone(),
        }
    }
}

/// How far the follower is on one stream. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Progress(Arc<Mutex<Ends>>);

#[derive(Default)]
struct Ends {
    acknowledged: Option<LogId>,
    /// For the planted bug alone.
    held: Option<LogId>,
}

impl Progress {
    /// Takes the last entry of an answer, and returns what Raft may count as stored.
    pub(crate) fn acknowledge(&self, end: Option<LogId>) -> Option<LogId> {
        let mut ends = self.0.lock();
        ends.acknowledged = end;
        if planted!(HeldEntryAcknowledged) { end.max(ends.held) } else { end }
    }
}

/// Holds and merges the messages of one stream.
pub(crate) fn coalesce<S: Stream<Item = Message> + Unpin>(
    messages: S,
    progress: Progress,
    requests: Subscription,
) -> impl Stream<Item = Message> {
    let delay = AppendDelay {
        progress,
        requests,
        held: None,
        held_since: None,
        uncommitted: VecDeque::new(),
        arrivals: [None; 2],
        committed: None,
        announced: None,
        awaited: None,
        left_to_proposer: None,
        is_spare: false,
    };
    stream::unfold((messages.fuse(), delay), |(mut messages, mut delay)| async move {
        loop {
            let deadline = delay.deadline();
            let message = tokio::select! {
                biased;
                message = messages.next() => message,
                _ = delay.requests.last_read.changed(), if deadline.is_some() => None,
                () = async { sleep_until(deadline.unwrap_or_else(Instant::now)).await }, if deadline.is_some() => None,
            };
            let due = match message {
                Some(message) => delay.take(message),
                None => vec![delay.release()?],
            };
            if !due.is_empty() {
                return Some((stream::iter(due), (messages, delay)));
            }
        }
    })
    .flatten()
}

struct AppendDelay {
    progress: Progress,
    requests: Subscription,
    /// All that is not sent yet, as one message.
    held: Option<Message>,
    /// Since when anything is held.
    held_since: Option<Instant>,
    /// When each held message with entries came, and its last entry, until that is committed.
    uncommitted: VecDeque<(Instant, Option<LogId>)>,
    /// When the last two messages with entries came.
    arrivals: [Option<Instant>; 2],
    /// The latest commit, and the latest that the follower was sent.
    committed: Option<LogId>,
    announced: Option<LogId>,
    /// The last entry that may have a proposal of the follower.
    awaited: Option<LogId>,
    /// The last entry that only its proposer needs to answer.
    left_to_proposer: Option<LogId>,
    /// Whether the latest commit came about without this follower. One that was left to its proposer says nothing of who is quicker.
    is_spare: bool,
}

impl AppendDelay {
    /// Takes a message, and returns those that are to be sent now.
    fn take(&mut self, mut message: Message) -> Vec<Message> {
        let (now, mut due) = (Instant::now(), Vec::new());
        let new_end = message.entries.last().map(|entry| entry.log_id);
        if message.leader_commit > self.committed {
            self.committed = message.leader_commit;
            if self.committed != self.left_to_proposer {
                self.is_spare = self.progress.0.lock().acknowledged.is_some_and(|end| Some(end) < self.committed);
            }
        }
        match self.held.take_if(|held| held.vote == message.vote && end_of(held) == message.prev_log_id) {
            Some(mut held) => {
                held.entries.append(&mut message.entries);
                (message.prev_log_id, message.entries) = (held.prev_log_id, held.entries);
            }
            None => due.extend(self.release()),
        }
        if new_end.is_some() {
            self.arrivals = [self.arrivals[1], Some(now)];
            self.uncommitted.push_back((now, new_end));
            if self.requests.is_left_to_proposer.load(Ordering::Relaxed) {
                self.left_to_proposer = new_end;
            }
        }
        self.uncommitted.retain(|(_, end)| *end > self.committed);
        self.held_since.get_or_insert(now);
        let is_busy = matches!(self.arrivals, [Some(before), Some(last)] if last - before <= CLOSE);
        if self.requests.proposals.strong_count() > 1 {
            self.awaited = end_of(&message);
        }
        let has_read = self.requests.last_read.borrow_and_update().is_some_and(|at| now - at < WAITING_FOR);
        let is_waiting = has_read || self.announced < self.awaited;
        let is_large = message.entries.iter().map(entry_size).sum::<usize>() >= HELD_BYTES_MAX;
        let is_due = !is_busy || is_waiting || is_large || Some(now) >= self.deadline();
        let is_needed = !self.is_spare && end_of(&message) != self.left_to_proposer;
        if !is_due && is_needed && !message.entries.is_empty() {
            let prev_log_id = message.prev_log_id;
            message.prev_log_id = end_of(&message);
            let entries = std::mem::take(&mut message.entries);
            due.push(Message { vote: message.vote, prev_log_id, entries, leader_commit: self.announced });
            self.uncommitted.clear();
            if message.leader_commit == self.announced {
                self.held_since = None;
                return due;
            }
        }
        if planted!(HeldEntryAcknowledged) && !is_due && !message.entries.is_empty() {
            self.progress.0.lock().held = end_of(&message);
        }
        self.held = Some(message);
        if is_due {
            due.extend(self.release());
        }
        due
    }

    /// When what is held must be sent.
    fn deadline(&self) -> Option<Instant> {
        let stalled = self.uncommitted.front().map(|(since, _)| *since + CLOSE);
        stalled.into_iter().chain(self.held_since.map(|since| since + DELAY_MAX)).min()
    }

    fn release(&mut self) -> Option<Message> {
        self.held_since = None;
        self.uncommitted.clear();
        self.held.take().inspect(|held| self.announced = held.leader_commit)
    }
}

/// The end of the follower's log after a message.
fn end_of(message: &Message) -> Option<LogId> {
    message.entries.last().map(|entry| entry.log_id).or(message.prev_log_id)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;
    use crate::types::{Commands, Entry, Payload, Vote, log_id};

    /// What is sent, as `[entries]commit@ms`. The script has the next entry (`e`, or a large one `E`), the follower's answer to all so
    /// far (`a`), their commit (`c`), an entry that is left out (`x`), a read of the follower (`r`), its proposal (`p`), and the result of that (`P`).
    /// An entry that is left to another follower is `o`.
    async fn sent(script: &'static str) -> String {
        let (sender, messages) = mpsc::unbounded_channel();
        let (requests, begun) = (FollowerRequests::default(), Instant::now());
        let id = |index| Some(log_id(1, 1, index));
        let progress = Progress::default();
        progress.acknowledge(id(0));
        let sent = coalesce(UnboundedReceiverStream::new(messages), progress.clone(), requests.subscribe(2));
        let show = |message: Message| {
            let entries: Vec<u64> = message.entries.iter().map(|entry| entry.log_id.index).collect();
            assert!(entries.first().is_none_or(|first| message.prev_log_id == id(first - 1)));
            format!("{entries:?}{}@{}", message.leader_commit.map_or(0, |id| id.index), begun.elapsed().as_millis())
        };
        let play = async move {
            let (mut last, mut leader_commit, mut proposals) = (0, id(0), Vec::new());
            for (what, at_ms) in script.split(' ').filter_map(|step| step.split_once('@')) {
                sleep_until(begun + Duration::from_millis(at_ms.parse().unwrap())).await;
                let (prev_log_id, mut entries) = (id(last), Vec::new());
                last += u64::from("eEox".contains(what));
                requests.announce_entry(what == "o");
                match what {
                    "r" => requests.record_read(2),
                    "p" => proposals.push(requests.open_proposal(2)),
                    "P" => drop(proposals.pop()),
                    "a" => assert_eq!(progress.acknowledge(id(last)), id(last)),
                    "c" => leader_commit = id(last),
                    _ => {
                        let commands = Commands(Bytes::from(vec![0; if what == "E" { HELD_BYTES_MAX } else { 1 }]));
                        entries.push(Entry { log_id: log_id(1, 1, last), payload: Payload::Normal(commands) });
                    }
                }
                if "eEoc".contains(what) {
                    sender
                        .send(Message { vote: Vote::new_committed(1, 1), prev_log_id, entries, leader_commit })
                        .unwrap();
                    tokio::task::yield_now().await;
                }
            }
            sleep_until(begun + Duration::from_secs(1)).await;
        };
        tokio::join!(sent.map(show).collect::<Vec<_>>(), play).0.join(" ")
    }

    #[tokio::test(start_paused = true)]
    async fn messages_are_held_only_between_close_entries_while_nobody_waits() {
        for (what, script, expected) in [
            ("single writes", "e@0 c@1 e@10 c@11", "[1]0@0 []1@1 [2]1@10 []2@11"),
            ("one of the quorum", "e@0 a@0 c@0 e@1 a@1 c@1 e@2 a@2 c@2", "[1]0@0 []1@0 [2]1@1 [3]1@2 []3@11"),
            ("a spare follower", "e@0 c@0 e@1 c@1 e@2 c@2 e@3 c@3", "[1]0@0 []1@0 [2, 3, 4]4@11"),
            (
                "one that is needed again",
                "e@0 c@0 e@1 a@5 c@5 e@6 a@6 c@6 e@7",
                "[1]0@0 []1@0 [2]1@4 [3]2@6 []3@6 [4]3@7",
            ),
            ("an entry of another follower", "e@0 a@0 c@0 o@1 c@1 e@2", "[1]0@0 []1@0 [2, 3]1@2 []2@11"),
            ("that one fails", "e@0 a@0 c@0 o@1", "[1]0@0 []1@0 [2]1@4"),
            ("many bytes", "e@0 c@0 e@1 E@2", "[1]0@0 []1@0 [2, 3]1@2"),
            ("a gap", "e@0 c@0 e@1 x@1 e@2", "[1]0@0 []1@0 [2]1@2 [4]1@5"),
            ("a follower that asked", "r@0 e@1 c@1 e@2 c@3", "[1]0@1 []1@1 [2]1@2 []2@3"),
            ("one that asked long ago", "r@0 e@201 e@202 c@203", "[1]0@201 [2]0@202 []2@213"),
            ("one that proposes", "e@0 c@0 e@1 c@1 p@2 e@2 c@3 P@3 e@4 c@4", "[1]0@0 []1@0 [2, 3]2@2 []3@3 [4]4@14"),
            ("its result before the commit", "e@0 c@0 p@1 e@1 P@2 c@2 e@3 c@3", "[1]0@0 []1@0 [2]1@1 []2@2 [3]3@13"),
            ("one that asks meanwhile", "e@0 c@0 e@1 c@2 r@3", "[1]0@0 []1@0 [2]2@3"),
        ] {
            assert_eq!(sent(script).await, expected, "{what}");
        }
    }
}
