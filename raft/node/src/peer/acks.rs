//! Acknowledgements of this leader by its followers, each matched with the request that it answers.
//!
//! Lease and read index depend on them. openraft matches them too, but takes a late answer for the answer to a later
//! request when both end at the same log index (alpha.37, `InflightAppendQueue::drain_acked`: an update of the commit
//! index has no entries). A leader that was cut off while its last entry was on the way would be confirmed by the old
//! answers, though another member leads, and serve a stale read. Here the first answer of a stream belongs to its first
//! request, and so on; a follower that leaves answers out says how many.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::types::LeaderId;

/// When a request was sent. Later ones have a higher number, also where the clock does not tell them apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SendTime {
    number: u64,
    /// The time by the clock.
    pub(crate) at: Instant,
}

/// The latest acknowledgement of each peer.
#[derive(Debug, Default)]
pub(crate) struct Acks {
    last_number: AtomicU64,
    peers: Mutex<BTreeMap<u64, PeerAck>>,
    changed: Notify,
}

/// The acknowledgement of a leader by a peer.
#[derive(Clone, Copy, Debug)]
struct PeerAck {
    leader: LeaderId,
    /// When the last request was sent that the peer has answered.
    sent: SendTime,
    /// The last entry that the peer has received, while its disk is still writing.
    received: Option<u64>,
    /// When the last heartbeat was sent whose answer allows the leader to rest.
    allows_rest: Option<SendTime>,
}

impl Acks {
    /// The send time of a request that is sent now.
    pub(crate) fn now(&self) -> SendTime {
        SendTime { number: self.last_number.fetch_add(1, Ordering::Relaxed) + 1, at: Instant::now() }
    }

    /// A peer follows this leader: it has answered the request that was sent then.
    pub(crate) fn record(&self, peer: u64, leader: LeaderId, sent: SendTime) {
        {
            let mut peers = self.peers.lock();
            match peers.get_mut(&peer) {
                Some(known) if known.leader == leader => known.sent = known.sent.max(sent),
                _ => drop(peers.insert(peer, PeerAck { leader, sent, received: None, allows_rest: None })),
            }
        }
        self.changed.notify_waiters();
    }

    /// When the last request of this leader was sent that a peer has answered.
    pub(crate) fn last(&self, peer: u64, leader: LeaderId) -> Option<SendTime> {
        self.peers.lock().get(&peer).filter(|known| known.leader == leader).map(|known| known.sent)
    }

    /// The last entry that a follower has received while its disk is still writing.
    pub(crate) fn received(&self, peer: u64, leader: LeaderId) -> Option<u64> {
        self.peers.lock().get(&peer).filter(|known| known.leader == leader)?.received
    }

    /// Sets the last entry that a follower has received and its disk is still writing; `None` when its disk has
    /// finished.
    pub(crate) fn set_received(&self, peer: u64, leader: LeaderId, index: Option<u64>) {
        if let Some(known) = self.peers.lock().get_mut(&peer).filter(|known| known.leader == leader) {
            known.received = index;
        }
    }

    /// A follower's answer to the heartbeat that was sent then allows the leader to rest.
    pub(crate) fn allow_rest(&self, peer: u64, leader: LeaderId, sent: SendTime) {
        if let Some(known) = self.peers.lock().get_mut(&peer).filter(|known| known.leader == leader) {
            known.allows_rest = Some(sent);
        }
        self.changed.notify_waiters();
    }

    /// Whether a follower has answered a heartbeat that was sent after `since`, and allows the leader to rest.
    pub(crate) fn allows_rest(&self, peer: u64, leader: LeaderId, since: SendTime) -> bool {
        self.peers.lock().get(&peer).is_some_and(|known| known.leader == leader && known.allows_rest > Some(since))
    }

    /// Whether a quorum has received an entry of this leader, whose id is `own`, and its disks are still writing it.
    pub(crate) fn is_received_by_quorum(
        &self,
        index: u64,
        leader: LeaderId,
        own: u64,
        voters: &[BTreeSet<u64>],
    ) -> bool {
        let peers = self.peers.lock();
        let has = |id: &u64| {
            let received = peers.get(id).filter(|known| known.leader == leader).and_then(|known| known.received);
            *id == own || received >= Some(index)
        };
        voters.iter().all(|set| set.iter().filter(|id| has(id)).count() > set.len() / 2)
    }

    /// Waits until `enough` is true. It is called after each acknowledgement.
    pub(crate) async fn wait_until(&self, enough: impl Fn() -> bool) {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            // Before the check, so that an acknowledgement between the check and the wait counts.
            changed.as_mut().enable();
            if enough() {
                return;
            }
            changed.await;
        }
    }

    /// The last time at which a quorum followed this leader for sure: so many voters, of each set while the membership
    /// is changing, have answered what was sent then or later. `own`, the leader's id, counts as following now.
    pub(crate) fn last_quorum(&self, leader: LeaderId, own: u64, voters: &[BTreeSet<u64>]) -> Option<SendTime> {
        let peers = self.peers.lock();
        let now = self.now();
        let of_set = |set: &BTreeSet<u64>| {
            let others = set.iter().filter_map(|id| match peers.get(id) {
                _ if *id == own => Some(now),
                Some(answered) if answered.leader == leader => Some(answered.sent),
                _ => None,
            });
            let mut times: Vec<SendTime> = others.collect();
            times.sort_unstable_by(|a, b| b.cmp(a));
            times.get(set.len() / 2).copied()
        };
        voters.iter().map(of_set).min().flatten()
    }
}

/// The send times of the requests on a stream that have no answer yet. Answers arrive in the order of the requests.
#[derive(Debug, Default)]
pub(crate) struct UnansweredRequests(Mutex<VecDeque<SendTime>>);

impl UnansweredRequests {
    /// A request is sent.
    pub(crate) fn push(&self, sent: SendTime) {
        self.0.lock().push_back(sent);
    }

    /// An answer has arrived, after so many requests that got none: returns when its request was sent.
    pub(crate) fn pop(&self, skipped: u32) -> Option<SendTime> {
        let mut unanswered = self.0.lock();
        std::iter::from_fn(|| unanswered.pop_front()).nth(skipped as usize)
    }

    /// Whether all requests are answered.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: LeaderId = LeaderId { term: 3, node_id: 1 };

    /// Of requests 0 to 3, peers have answered these. Checks the last request that a quorum of each set of voters has
    /// answered; 4 stands for now.
    fn check(answers: &[(u64, LeaderId, usize)], voters: &[&[u64]], expected: Option<usize>) {
        let all = Acks::default();
        let sent: Vec<SendTime> = (0..4).map(|_| all.now()).collect();
        for (peer, leader, request) in answers {
            all.record(*peer, *leader, sent[*request]);
        }
        let voters: Vec<BTreeSet<u64>> = voters.iter().map(|set| set.iter().copied().collect()).collect();
        let quorum = all.last_quorum(LEADER, 1, &voters);
        let request = quorum.map(|time| sent.iter().position(|sent| *sent == time).unwrap_or(4));
        assert_eq!(request, expected, "{answers:?} of {voters:?}");
    }

    #[test]
    fn a_quorum_follows_since_the_last_request_that_it_answered() {
        let deposed = LeaderId { term: 2, node_id: 1 };
        check(&[], &[&[1]], Some(4));
        check(&[], &[&[1, 2, 3]], None);
        check(&[(2, LEADER, 1)], &[&[1, 2, 3]], Some(1));
        check(&[(2, LEADER, 1), (3, LEADER, 2)], &[&[1, 2, 3]], Some(2));
        check(&[(2, LEADER, 2), (2, LEADER, 1)], &[&[1, 2, 3]], Some(2));
        check(&[(2, LEADER, 3), (3, LEADER, 1)], &[&[1, 2, 3, 4, 5]], Some(1));
        check(&[(2, deposed, 2)], &[&[1, 2, 3]], None);
        check(&[(4, LEADER, 2)], &[&[1, 2, 3]], None);
        check(&[(2, LEADER, 2)], &[&[1, 2, 3], &[1, 4, 5]], None);
        check(&[(2, LEADER, 2), (4, LEADER, 1)], &[&[1, 2, 3], &[1, 4, 5]], Some(1));
        check(&[(2, LEADER, 2)], &[&[2, 3, 4]], None);
    }

    #[test]
    fn an_entry_is_received_while_the_disks_of_a_quorum_write_it() {
        let (all, voters) = (Acks::default(), [BTreeSet::from([1, 2, 3])]);
        all.set_received(2, LEADER, Some(7));
        assert!(!all.is_received_by_quorum(7, LEADER, 1, &voters), "the peer has not answered this leader");
        all.record(2, LEADER, all.now());
        all.set_received(2, LEADER, Some(7));
        assert!(all.is_received_by_quorum(7, LEADER, 1, &voters));
        assert!(!all.is_received_by_quorum(8, LEADER, 1, &voters), "not the next one");
        assert!(
            !all.is_received_by_quorum(7, LeaderId { term: 4, node_id: 1 }, 1, &voters),
            "not that of a later term"
        );
        assert!(!all.is_received_by_quorum(7, LEADER, 1, &[BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 4, 5])]));
        all.set_received(2, LEADER, None);
        assert!(!all.is_received_by_quorum(7, LEADER, 1, &voters), "the disk of the peer has finished");
    }

    #[test]
    fn a_late_answer_counts_for_its_own_request() {
        let (all, unanswered) = (Acks::default(), UnansweredRequests::default());
        let (entry, read) = (all.now(), all.now());
        unanswered.push(entry);
        // The commit index was sent before the peer had answered anything.
        unanswered.push(all.now());
        all.record(2, LEADER, unanswered.pop(0).expect("the first"));
        let voters = [BTreeSet::from([1, 2, 3])];
        assert!(all.last_quorum(LEADER, 1, &voters).is_some_and(|sent| sent < read), "the read began later");
        all.record(2, LEADER, unanswered.pop(0).expect("the second"));
        assert!(all.last_quorum(LEADER, 1, &voters).is_some_and(|sent| sent > read));
    }

    #[test]
    fn an_answer_after_skipped_ones_counts_for_its_own_request() {
        let (all, unanswered) = (Acks::default(), UnansweredRequests::default());
        let sent = [(); 4].map(|()| all.now());
        sent.iter().for_each(|sent| unanswered.push(*sent));
        assert_eq!([2, 0, 0].map(|skipped| unanswered.pop(skipped)), [Some(sent[2]), Some(sent[3]), None]);
    }
}
