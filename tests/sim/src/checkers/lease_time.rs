//! Lease expiry: no lease expires before the time that its holder was told.

use std::collections::BTreeMap;

use raft_state::{Command, Outcome};

use super::checker::{Checker, CommittedEntry, CommittedLog};
use crate::common::client_history::ClientHistory;

/// Of a hundred parts of its TTL a lease must live so many: clocks run up to a tenth too fast in
/// these worlds.
const LIVES_PERCENT: u64 = 90;

/// When each lease expired, microseconds.
#[derive(Default)]
pub struct LeaseTime {
    expired: BTreeMap<i64, u64>,
}

impl Checker for LeaseTime {
    fn committed(&mut self, entry: &CommittedEntry<'_>, _violations: &mut Vec<String>) {
        for (stamped, outcome) in entry.commands.iter().zip(&entry.applied.outcomes) {
            if let (Command::LeaseExpire { id, .. }, Outcome::LeaseEnded { .. }) =
                (&stamped.command, outcome)
            {
                self.expired.insert(*id, entry.at_us);
            }
        }
    }

    fn end(&mut self, _log: &CommittedLog, history: &ClientHistory, violations: &mut Vec<String>) {
        for renewal in &history.lease_renewals {
            let Some(expired_us) = self.expired.get(&renewal.id) else {
                continue;
            };
            let lived_us = expired_us.saturating_sub(renewal.from_us);
            if lived_us < renewal.ttl_us / 100 * LIVES_PERCENT {
                let (id, at_us, ttl_us) = (renewal.id, renewal.from_us, renewal.ttl_us);
                violations.push(format!(
                    "lease {id} was renewed for {ttl_us} us at {at_us} us, and expired {lived_us} us later"
                ));
            }
        }
    }
}
