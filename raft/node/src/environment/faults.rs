//! Faults for tests: links between members that can be cut, disks that hang or are full, states
//! that diverge.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use raft_state::Command;

/// The faults of a test, shared by all its members. A cut link is silent both ways, as with a cable
/// pulled: nothing is refused, and nothing arrives. There are none in production.
#[derive(Debug, Default)]
pub struct Faults {
    active: Mutex<ActiveFaults>,
    healed: Condvar,
}

#[derive(Debug, Default)]
struct ActiveFaults {
    /// Links that are cut, as (from, to).
    cut: BTreeSet<(u64, u64)>,
    /// Connections that fail, as (the member that opens them, the one that listens).
    blocked: BTreeSet<(u64, u64)>,
    /// Links on which log entries are held up, as (leader, follower).
    held_entries: BTreeSet<(u64, u64)>,
    /// Members whose log's disk hangs.
    hanging: BTreeSet<u64>,
    /// How long each write of the log takes, by member.
    slow: BTreeMap<u64, Duration>,
    /// Bytes that are free on the disk, by member.
    free: BTreeMap<u64, u64>,
    /// Which commands a member leaves out once.
    skipped: BTreeMap<u64, fn(&Command) -> bool>,
    waiting: Vec<Waker>,
}

impl Faults {
    /// Cuts the link between two members, in both directions.
    pub fn cut(&self, a: u64, b: u64) {
        let mut active = self.active.lock();
        active.cut.insert((a, b));
        active.cut.insert((b, a));
    }

    /// Undoes one [`Faults::cut`].
    pub fn mend(&self, a: u64, b: u64) {
        let mut active = self.active.lock();
        active.cut.retain(|link| ![(a, b), (b, a)].contains(link));
        active.waiting.drain(..).for_each(Waker::wake);
    }

    /// Fails the connections that one member opens to another, as a firewall does. Those in the
    /// other direction work.
    pub fn block(&self, from: u64, to: u64) {
        self.active.lock().blocked.insert((from, to));
    }

    /// Holds up the log entries that a leader sends to others, and nothing else: its heartbeats
    /// arrive.
    pub fn hold_entries(&self, leader: u64, others: impl IntoIterator<Item = u64>) {
        self.active.lock().held_entries.extend(others.into_iter().map(|other| (leader, other)));
    }

    /// Makes the disk of a member's log hang.
    pub fn hang_disk(&self, member: u64) {
        self.active.lock().hanging.insert(member);
    }

    /// Makes each write to a member's log take at least this long.
    pub fn slow_disk(&self, member: u64, write: Duration) {
        self.active.lock().slow.insert(member, write);
    }

    /// Pretends that this many bytes are free on a member's disk; `None` for the real number.
    pub fn fill_disk(&self, member: u64, free: Option<u64>) {
        let mut active = self.active.lock();
        match free {
            Some(free) => active.free.insert(member, free),
            None => active.free.remove(&member),
        };
    }

    pub(crate) fn free_bytes(&self, member: u64) -> Option<u64> {
        self.active.lock().free.get(&member).copied()
    }

    /// Makes a member's state diverge: it skips the next entry that has a matching command.
    pub fn skip_commands(&self, member: u64, matches: fn(&Command) -> bool) {
        self.active.lock().skipped.insert(member, matches);
    }

    /// Whether a member leaves out the entry of this command. True once.
    pub(crate) fn is_skipped(&self, member: u64, command: &Command) -> bool {
        let mut active = self.active.lock();
        let is_skipped = active.skipped.get(&member).is_some_and(|matches| matches(command));
        if is_skipped {
            active.skipped.remove(&member);
        }
        is_skipped
    }

    /// Waits while a disk hangs, or for as long as a slow one takes.
    pub(crate) fn wait_for_disk(&self, member: u64) {
        let mut active = self.active.lock();
        while active.hanging.contains(&member) {
            self.healed.wait(&mut active);
        }
        if let Some(write) = active.slow.get(&member).copied() {
            self.healed.wait_for(&mut active, write);
        }
    }

    /// Heals all links, and all disks that hang or are slow.
    pub fn heal(&self) {
        let mut active = self.active.lock();
        active.cut.clear();
        active.blocked.clear();
        active.held_entries.clear();
        active.hanging.clear();
        active.slow.clear();
        self.healed.notify_all();
        for waker in active.waiting.drain(..) {
            waker.wake();
        }
    }

    /// Pending while a link is cut, or while it `carries_entries` and these are held up.
    pub(crate) fn poll_link(
        &self,
        from: u64,
        to: u64,
        carries_entries: bool,
        context: &Context<'_>,
    ) -> Poll<io::Result<()>> {
        let mut active = self.active.lock();
        if active.blocked.contains(&(from, to)) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let is_held = carries_entries && active.held_entries.contains(&(from, to));
        if !active.cut.contains(&(from, to)) && !is_held {
            return Poll::Ready(Ok(()));
        }
        active.waiting.push(context.waker().clone());
        Poll::Pending
    }
}
