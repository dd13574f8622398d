//! The deadlines of leases, by the clock of one leader. Pure: the time is an argument.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use planted_bugs::planted;
use raft_state::Lease;
use tokio::time::Instant;

/// Time for the holder of a lease to reach a new leader.
pub(super) const GRACE: Duration = Duration::from_secs(2);

/// The deadlines of all leases during one lease epoch.
///
/// A renewal only moves the deadline of a lease. Its earlier entry in the schedule is corrected
/// when it is due. So a renewal costs one look-up, however many leases there are.
#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    leases: BTreeMap<i64, TimedLease>,
    /// When to check which lease: never later than at its deadline.
    schedule: BTreeSet<(Instant, i64)>,
}

#[derive(Clone, Copy, Debug)]
struct TimedLease {
    lease: Lease,
    deadline: Instant,
    /// Whether its expiry was proposed. Requests about it wait until the outcome is known.
    is_expiring: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseState {
    /// There is no such lease.
    Absent,
    /// Its expiry was proposed.
    Expiring,
    /// The TTL in seconds, and the time that is left.
    Running(i64, Duration),
}

fn ttl(lease: Lease) -> Duration {
    Duration::from_secs(lease.ttl_s.unsigned_abs())
}

impl Deadlines {
    /// Adds a lease. It has its full time from now on.
    pub(crate) fn insert(&mut self, id: i64, lease: Lease, now: Instant) {
        let deadline = now + ttl(lease);
        self.leases.insert(id, TimedLease { lease, deadline, is_expiring: false });
        self.schedule.insert((deadline, id));
    }

    /// Gives a lease the time that it had left under the last leader, but at least [`GRACE`].
    pub(crate) fn inherit(&mut self, id: i64, left: Duration, now: Instant) {
        if let Some(timed) = self.leases.get_mut(&id) {
            timed.deadline = timed.deadline.min(now + left.max(GRACE));
            self.schedule.insert((timed.deadline, id));
        }
    }

    /// The grant of a lease, and its deadline.
    pub(crate) fn get(&self, id: i64) -> Option<(u64, Instant)> {
        self.leases.get(&id).map(|timed| (timed.lease.grant, timed.deadline))
    }

    /// Removes a lease. Its entry in the schedule is skipped when it is due.
    pub(crate) fn remove(&mut self, id: i64) {
        self.leases.remove(&id);
    }

    pub(crate) fn state(&self, id: i64, now: Instant) -> LeaseState {
        match self.leases.get(&id) {
            None => LeaseState::Absent,
            Some(timed) if timed.is_expiring => LeaseState::Expiring,
            Some(timed) => LeaseState::Running(
                timed.lease.ttl_s,
                timed.deadline.saturating_duration_since(now),
            ),
        }
    }

    /// Renews a lease: it has its full time again.
    pub(crate) fn renew(&mut self, id: i64, now: Instant) -> LeaseState {
        if let Some(timed) = self.leases.get_mut(&id)
            && !timed.is_expiring
            && !planted!(RenewalForgotten)
        {
            timed.deadline = timed.deadline.max(now + ttl(timed.lease));
        }
        self.state(id, now)
    }

    /// Returns at most `max` leases that have expired, with their grants. They count as expiring
    /// from now on.
    pub(crate) fn take_expired(&mut self, now: Instant, max: usize) -> Vec<(i64, u64)> {
        let mut expired = Vec::new();
        while expired.len() < max
            && let Some(id) = self.pop_due(now)
        {
            let Some(timed) = self.leases.get_mut(&id).filter(|timed| !timed.is_expiring) else {
                continue;
            };
            if timed.deadline <= now {
                timed.is_expiring = true;
                expired.push((id, timed.lease.grant));
            } else {
                self.schedule.insert((timed.deadline, id));
            }
        }
        expired
    }

    /// Takes the first lease off the schedule, if its check is due.
    fn pop_due(&mut self, now: Instant) -> Option<i64> {
        if self.next()? > now {
            return None;
        }
        self.schedule.pop_first().map(|(_, id)| id)
    }

    /// Ends a proposed expiry, whose outcome is known or never will be. A lease that still exists
    /// is checked again.
    pub(crate) fn settle(&mut self, id: i64, now: Instant) {
        if let Some(timed) = self.leases.get_mut(&id) {
            timed.is_expiring = false;
            self.schedule.insert((timed.deadline.max(now), id));
        }
    }

    /// When to check next.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.schedule.first().map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);

    fn lease(ttl_s: i64, grant: u64) -> Lease {
        Lease { ttl_s, grant }
    }

    #[test]
    fn a_renewed_lease_outlives_its_first_deadline() {
        let start = Instant::now();
        let mut deadlines = Deadlines::default();
        deadlines.insert(1, lease(10, 1), start);
        deadlines.insert(2, lease(10, 2), start);
        assert_eq!(deadlines.renew(1, start + 6 * S), LeaseState::Running(10, 10 * S));
        assert_eq!(deadlines.take_expired(start + 9 * S, 9), []);
        assert_eq!(deadlines.take_expired(start + 10 * S, 9), [(2, 2)]);
        assert_eq!(deadlines.state(1, start + 10 * S), LeaseState::Running(10, 6 * S));
        assert_eq!(deadlines.next(), Some(start + 16 * S));
        assert_eq!(deadlines.take_expired(start + 16 * S, 9), [(1, 1)]);
    }

    #[test]
    fn an_expiring_lease_cannot_be_renewed_until_it_is_settled() {
        let start = Instant::now();
        let mut deadlines = Deadlines::default();
        deadlines.insert(1, lease(1, 1), start);
        assert_eq!(deadlines.take_expired(start + S, 9), [(1, 1)]);
        assert_eq!(deadlines.renew(1, start + S), LeaseState::Expiring);
        assert_eq!(deadlines.take_expired(start + 2 * S, 9), []);
        deadlines.settle(1, start + 2 * S);
        assert_eq!(deadlines.renew(1, start + 2 * S), LeaseState::Running(1, S));
        deadlines.remove(1);
        assert_eq!(deadlines.state(1, start + 2 * S), LeaseState::Absent);
        assert_eq!(deadlines.take_expired(start + 9 * S, 9), []);
        assert_eq!(deadlines.next(), None);
    }

    #[test]
    fn at_most_max_leases_are_taken() {
        let start = Instant::now();
        let mut deadlines = Deadlines::default();
        for id in 1..=5 {
            deadlines.insert(id, lease(1, id.unsigned_abs()), start);
        }
        assert_eq!(deadlines.take_expired(start + S, 3).len(), 3);
        assert_eq!(deadlines.take_expired(start + S, 3).len(), 2);
    }
}
