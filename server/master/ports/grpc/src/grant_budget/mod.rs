//! The grantees' part of the memory budget: one that fills the store is refused before the others.
//!
//! Below [`LIMITED_FROM`] nothing is measured. From there on, a granted prefix may grow while it
//! holds less than a [share](SHARE) of the room that is left below [`KEYS_CEILING`]. So the largest
//! prefix is refused first, and always leaves room for smaller ones. A grant's sessions, which are
//! its leases with their keys, have the same rule with the higher [`SESSIONS_CEILING`]. The rest of
//! the budget is for Kubernetes' objects and administrators.
//!
//! No owner is stored. A key counts for the prefix that it is in, and a lease for the grant whose
//! tag begins its id. The proposing master decides, from its own state.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use api_rest::access::KeyVerb;
use bytes::Bytes;
use raft_state::store::memory_budget::{MemoryUsage, OVERHEAD_BYTES, entry_bytes};
use raft_state::store::{ProposeError, Rejection, Store};
use raft_state::txn::{Op, Put};
use raft_state::{Command, KeyRange, Snapshot, Txn};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use crate::grants::{Caller, REGISTRY, pattern_of};
use crate::status::{from_propose_error, mark_not_applied};

/// Percent of the budget at which the alert begins.
const LIMITED_FROM: u64 = 80;
/// Percent of the budget. It leaves a tenth for sessions and objects.
const KEYS_CEILING: u64 = 90;
/// Percent of the budget. It leaves a twentieth for objects.
const SESSIONS_CEILING: u64 = 95;
/// A holding may have this part of the room, as in a switch's dynamic thresholds. It also bounds a
/// measurement, to less than 4% of the store.
const SHARE: u64 = 4;

/// A grant's writes in flight on one master have at most this part of the budget, and further ones
/// wait. Otherwise a burst would pass the check before any of it is counted.
const WINDOW_SHARE: u64 = 100;
/// The permits of a window: enough for a lease to weigh little in any store.
const WINDOW_PERMITS: u32 = 1 << 20;

/// A measurement of more entries takes over some tens of microseconds, and is reused.
const REMEASURED_ENTRIES_MAX: usize = 1000;
/// So the largest measurement takes about a hundredth of a processor.
const REUSE_TIME: Duration = Duration::from_secs(1);

/// The bits of a lease's id that nobody can guess. The other 15 are the tag.
const RANDOM_BITS: u32 = 48;
/// The first key after Kubernetes' objects.
const AFTER_REGISTRY: &[u8] = b"/registry0";

/// What this master knows about the grants that have written through it.
#[derive(Default)]
pub struct GrantBudget(Mutex<HashMap<u32, Arc<GrantUsage>>>);

struct GrantUsage {
    window: Arc<Semaphore>,
    measurements: Mutex<Vec<Measurement>>,
}

/// What is limited as a whole.
#[derive(Clone, PartialEq, Eq)]
enum Holding {
    /// The keys of a rule.
    Keys(KeyRange),
    /// The leases with these ids, and their keys.
    Sessions(RangeInclusive<i64>),
}

/// The size of a holding, with the growth that this master has admitted since.
struct Measurement {
    holding: Holding,
    bytes: u64,
    taken_at: Instant,
}

/// The state against which one write is checked.
struct Check<'a> {
    usage: MemoryUsage,
    state: &'a Snapshot,
    /// The keys that the writer may write, as `Grants` sorts them.
    grant: &'a [KeyRange],
    now: Instant,
}

/// An id for a lease of this caller, which no lease of `state` has.
pub(super) fn new_lease_id(caller: &Caller, state: &Snapshot) -> i64 {
    let Caller::Grantee(grants) = caller else { return rand::random_range(1..=i64::MAX) };
    loop {
        let id = grants.sign_lease_id(rand::random_range(lease_ids(grants.ranges(KeyVerb::Write))));
        if id != 0 && !state.leases().contains_key(&id) {
            return id;
        }
    }
}

/// The same on all masters, and for all users who may write the same keys.
fn fingerprint(grant: &[KeyRange]) -> u32 {
    grant.iter().fold(0, |sum, keys| {
        let sum = crc32c::crc32c_append(sum, &keys.start);
        crc32c::crc32c_append(sum, &[u8::from(keys.is_single())])
    })
}

fn lease_ids(grant: &[KeyRange]) -> RangeInclusive<i64> {
    let first = (i64::from(fingerprint(grant)) << RANDOM_BITS) & i64::MAX;
    // No lease has the id 0.
    first.max(1)..=first | ((1 << RANDOM_BITS) - 1)
}

impl GrantBudget {
    /// Refuses a grantee's write for which there is no room. The permit must be held until the
    /// write is applied.
    pub(super) async fn admit(
        &self,
        store: &dyn Store,
        caller: &Caller,
        command: &Command,
        until: Instant,
    ) -> Result<Option<OwnedSemaphorePermit>, Status> {
        let Caller::Grantee(grants) = caller else { return Ok(None) };
        let Some(before) = store.memory_usage() else { return Ok(None) };
        let bytes = written_bytes(command);
        if bytes == 0 {
            return Ok(None);
        }

        let grant = grants.ranges(KeyVerb::Write);
        let known = self.usage_of(grant);
        let window_bytes = (before.budget_bytes / WINDOW_SHARE).max(1);
        let permits = (bytes * u64::from(WINDOW_PERMITS)).div_ceil(window_bytes);
        let permits = u32::try_from(permits).unwrap_or(u32::MAX).min(WINDOW_PERMITS);
        let entering = known.window.clone().acquire_many_owned(permits);
        let Ok(Ok(permit)) = tokio::time::timeout_at(until.into(), entering).await else {
            return Err(from_propose_error(&ProposeError::NotApplied(Rejection::DeadlineExceeded)));
        };

        let usage = store.memory_usage().unwrap_or(before);
        if has_room(usage, bytes) {
            return Ok(Some(permit));
        }
        let check = Check { usage, state: &store.snapshot(), grant, now: Instant::now() };
        let mut measurements = known.measurements.lock().unwrap_or_else(PoisonError::into_inner);
        match check.run(command, &mut measurements) {
            Ok(()) => Ok(Some(permit)),
            Err(holding) => Err(refusal(grants.user(), &holding, usage)),
        }
    }

    fn usage_of(&self, grant: &[KeyRange]) -> Arc<GrantUsage> {
        // A small entry stays for each set of keys that was ever granted and used.
        let mut grants = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || {
            let window = Arc::new(Semaphore::new(WINDOW_PERMITS as usize));
            Arc::new(GrantUsage { window, measurements: Mutex::default() })
        };
        grants.entry(fingerprint(grant)).or_insert_with(new).clone()
    }
}

/// The bytes that are left below a percentage of the budget.
fn room_below(usage: MemoryUsage, percent: u64) -> u64 {
    (usage.budget_bytes / 100 * percent).saturating_sub(usage.used_bytes)
}

fn has_room(usage: MemoryUsage, bytes: u64) -> bool {
    bytes <= room_below(usage, LIMITED_FROM)
}

/// The most that a command can add to the store.
fn written_bytes(command: &Command) -> u64 {
    match command {
        Command::EtcdTxn(txn) => puts(txn).into_iter().map(put_bytes).sum(),
        Command::LeaseGrant { .. } => OVERHEAD_BYTES,
        _ => 0,
    }
}

fn put_bytes(put: &Put) -> u64 {
    (put.key.len() + put.value.as_ref().map_or(0, Bytes::len)) as u64 + OVERHEAD_BYTES
}

/// The puts of all branches.
fn puts(txn: &Txn) -> Vec<&Put> {
    let mut found = Vec::new();
    for op in txn.then.iter().chain(&txn.otherwise) {
        match op {
            Op::Put(put) => found.push(put),
            Op::Txn(nested) => found.extend(puts(nested)),
            Op::Range(_) | Op::Delete(_) => {}
        }
    }
    found
}

impl Check<'_> {
    /// Fails with the holding that has no room for the command.
    fn run(&self, command: &Command, measurements: &mut Vec<Measurement>) -> Result<(), Holding> {
        measurements.retain(|known| self.now < known.taken_at + REUSE_TIME);
        let own_leases = lease_ids(self.grant);
        let sessions = Holding::Sessions(own_leases.clone());
        let Command::EtcdTxn(txn) = command else {
            return self.charge(&[(sessions, written_bytes(command))], measurements);
        };

        // Deletions earn no room: many transactions in flight could each claim the same one.
        let mut growths: Vec<(Holding, u64)> = Vec::new();
        let mut is_all_leased = true;
        for put in puts(txn) {
            let is_leased = put.lease.is_some_and(|id| own_leases.contains(&id));
            // A key that leaves its session counts as new, or the reserve could be used again.
            let old = self
                .state
                .get(&put.key)
                .filter(|old| is_leased || !own_leases.contains(&old.lease));
            let bytes = put_bytes(put).saturating_sub(old.map_or(0, |old| entry_bytes(old)));
            if bytes == 0 {
                continue;
            }

            is_all_leased &= is_leased;
            let narrowest = self.grant.iter().rfind(|keys| keys.contains(&put.key));
            let holding = Holding::Keys(narrowest.cloned().unwrap_or(KeyRange::ALL));
            match growths.iter_mut().find(|(known, _)| *known == holding) {
                Some((_, sum)) => *sum += bytes,
                None => growths.push((holding, bytes)),
            }
        }

        let total: u64 = growths.iter().map(|(_, bytes)| bytes).sum();
        if has_room(self.usage, total) {
            return Ok(());
        }
        match self.charge(&growths, measurements) {
            Err(_) if is_all_leased => self.charge(&[(sessions, total)], measurements),
            outcome => outcome,
        }
    }

    /// Admits the growth of all holdings, or of none.
    fn charge(
        &self,
        growths: &[(Holding, u64)],
        measurements: &mut Vec<Measurement>,
    ) -> Result<(), Holding> {
        let total: u64 = growths.iter().map(|(_, bytes)| bytes).sum();
        for (holding, _) in growths {
            let ceiling = match holding {
                Holding::Keys(_) => KEYS_CEILING,
                Holding::Sessions(_) => SESSIONS_CEILING,
            };
            let limit = room_below(self.usage, ceiling) / SHARE;
            if self.held_bytes(holding, limit, measurements) + total > limit {
                return Err(holding.clone());
            }
        }

        for (holding, bytes) in growths {
            if let Some(known) = measurements.iter_mut().find(|known| known.holding == *holding) {
                known.bytes += bytes;
            }
        }
        Ok(())
    }

    /// The size of a holding. Counting stops above `limit`.
    fn held_bytes(&self, holding: &Holding, limit: u64, known: &mut Vec<Measurement>) -> u64 {
        if let Some(measurement) = known.iter().find(|known| known.holding == *holding) {
            return measurement.bytes;
        }

        let mut bytes = 0;
        let mut count = 0;
        for size in self.sizes(holding) {
            bytes += size;
            count += 1;
            if bytes > limit {
                break;
            }
        }
        if count > REMEASURED_ENTRIES_MAX {
            known.push(Measurement { holding: holding.clone(), bytes, taken_at: self.now });
        }
        bytes
    }

    /// The sizes of a holding's keys and leases.
    fn sizes<'a>(&'a self, holding: &'a Holding) -> Box<dyn Iterator<Item = u64> + 'a> {
        let state = self.state;
        match holding {
            // A rule such as `/*` spans Kubernetes' objects, and does not grant them.
            Holding::Keys(keys) => {
                let before = state.between(keys).take_while(|entry| entry.key[..] < *REGISTRY);
                let start = keys.start.clone().max(Bytes::from_static(AFTER_REGISTRY));
                let rest = state.between(&KeyRange { start, end: keys.end.clone() });
                let after = rest.filter(|entry| keys.contains(&entry.key));
                Box::new(before.chain(after).map(|entry| entry_bytes(entry)))
            }
            Holding::Sessions(ids) => {
                Box::new(state.leases().range(ids.clone()).flat_map(move |(id, _)| {
                    let keys = state.attached(*id).filter_map(move |key| state.get(key));
                    std::iter::once(OVERHEAD_BYTES).chain(keys.map(|entry| entry_bytes(entry)))
                }))
            }
        }
    }
}

fn refusal(user: &str, holding: &Holding, usage: MemoryUsage) -> Status {
    let (what, remedy) = match holding {
        Holding::Keys(keys) => (format!("grow {:?}", pattern_of(keys)), "delete keys there"),
        Holding::Sessions(_) => ("add leases or leased keys".to_owned(), "revoke leases"),
    };
    let percent = usage.used_bytes * 100 / usage.budget_bytes.max(1);
    mark_not_applied(Status::resource_exhausted(format!(
        "User {user:?} cannot {what}: the store is at {percent}% of its memory budget, and the rest \
         is kept for others; {remedy}, or have an administrator free the store or raise its budget"
    )))
}

#[cfg(test)]
mod tests;
