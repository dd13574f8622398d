//! The ResourceQuota controller: puts a quota in force (`status.hard`), and counts what its
//! namespace uses (`status.used`).
//!
//! Admission adds to the usage in the very command that writes an object. A count is written over
//! the revision of the quota that it was made at, so it never overlooks an object that was charged.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_admission::quota::{Resources, Usage, abandoned_at_us, counts, depends_on_content};
use api_json::Value;
use api_kinds::Kind;
use api_kinds::apiextensions::CUSTOM_RESOURCE_DEFINITION;
use api_kinds::core::resource_quota::RESOURCE_QUOTA;
use api_kinds::quantity::Quantity;
use api_types::core::{ResourceQuota, ResourceQuotaStatus};
use api_types::{View as _, typed};
use raft_state::{Entry, Revision};

use crate::intent::difference;
use crate::{Change, Controller, Index, Intent, Key, Now, Plan, Target, View};

pub(super) static CONTROLLER: Controller = Controller {
    delay_us,
    ..Controller::new("resourcequota-controller", wakes, reconcile).of(&RESOURCE_QUOTA)
};

/// The pause after a count, for each object in it: a namespace of 10,000 pods is counted twice a
/// second at most.
const PAUSE_PER_OBJECT_US: i64 = 50;

/// The count after changes that free no room is only a check, because admission has charged them.
/// Most pods start within this time, and are then parsed once.
const CHECK_DELAY_US: i64 = 5_000_000;

fn wakes(view: &View, change: &Change) -> Vec<Key> {
    if change.is(&CUSTOM_RESOURCE_DEFINITION) {
        return view.keys(Index::CountingQuotas).cloned().collect();
    }
    if !change.kind.namespaced() {
        return Vec::new();
    }
    let is_affected = |name: &str| counts(change.kind, name);
    let quotas = view.all::<ResourceQuota>(&change.key.namespace);
    let affected = quotas.filter(|(_, quota)| quota.spec().hard().keys().any(is_affected));
    affected.map(|(key, _)| key.clone()).chain(change.key_if(&RESOURCE_QUOTA)).collect()
}

fn delay_us(change: &Change) -> Option<i64> {
    let frees_nothing = match (change.before_and_after::<ResourceQuota>(), &change.pods) {
        ([Some(before), Some(after)], _) => is_charged(before, after),
        // A pod that has been resized may use less with each new status.
        (_, [Some(_), Some(pod)]) => pod.active() && pod.meta.generation <= 1,
        _ => {
            change.old.is_none()
                && change.new.is_some()
                && change.kind.namespaced()
                && !change.is(&RESOURCE_QUOTA)
        }
    };
    frees_nothing.then_some(CHECK_DELAY_US)
}

/// Whether the only change of a quota is that its usage has risen.
fn is_charged(before: &ResourceQuota, after: &ResourceQuota) -> bool {
    let used_before = Resources::from(before.status().used());
    let used = Resources::from(after.status().used());
    (before.spec(), before.status().hard()) == (after.spec(), after.status().hard())
        && used_before.iter().all(|(name, amount)| used.get(name) >= Some(amount))
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    // From the state and not from the cache: the quota and the objects must be of one revision.
    let Some(quota) = view.read::<ResourceQuota>(key) else { return Plan::default() };
    if let Some(intent) = new_limits(key, &quota) {
        return Plan::of(Some(intent));
    }

    let last = now.recall::<Count>().filter(|last| last.quota.spec() == quota.spec());
    let pause_us = last.map_or(0, |last| last.pause_until_us - now.steady_us);
    if pause_us > 0 {
        return Plan {
            again_at_us: Some(now.wall_us + pause_us),
            memory: now.memory.clone(),
            ..Plan::default()
        };
    }

    let count = Count::of(view, quota, last, now);
    let mut plan = Plan { again_at_us: count.changes_at_us, ..Plan::of(count.status_update(key)) };
    plan.remember(count);
    plan
}

/// Puts other limits of the same resources in force. That needs no count, and so no revision: a
/// busy quota would never stand still for as long as a count takes.
fn new_limits(key: &Key, quota: &ResourceQuota) -> Option<Intent> {
    let wanted = Resources::from(quota.spec().hard());
    let in_force = Resources::from(quota.status().hard());
    let has_same_resources =
        wanted.iter().map(|(name, _)| name).eq(in_force.iter().map(|(name, _)| name));
    if !has_same_resources || wanted == in_force {
        return None;
    }

    let uid = quota.metadata().uid();
    let hard = wanted.to_list();
    Some(Intent::PatchStatus {
        target: Target::of(&RESOURCE_QUOTA, &key.namespace, &key.name),
        at: None,
        patch: typed!(ResourceQuota { metadata: { uid }, status: { hard } }).into_json(),
    })
}

/// One count of a namespace for a quota.
#[derive(Default)]
struct Count {
    quota: ResourceQuota,
    hard: Resources,
    used: Resources,
    /// The usage of each object by its revision, so that the next count parses only what has
    /// changed.
    known: BTreeMap<Revision, Arc<Resources>>,
    /// When the first deleted pod stops counting, by the wall clock.
    changes_at_us: Option<i64>,
    /// By the steady clock.
    pause_until_us: i64,
}

impl Count {
    fn of(view: &View, quota: ResourceQuota, last: Option<&Self>, now: &Now) -> Self {
        let namespace = quota.metadata().namespace().to_owned();
        let hard = Resources::from(quota.spec().hard());
        let mut count = Self { quota, hard, pause_until_us: now.steady_us, ..Self::default() };
        for kind in view.kinds() {
            let counted = count.hard.iter().filter(|(name, _)| counts(kind, name));
            let zeros: Resources = counted.map(|(name, _)| (name, Quantity::default())).collect();
            if !zeros.is_empty() {
                count.used.add(&zeros);
                for (_, entry) in view.entries(kind, &namespace) {
                    count.add(kind, &entry, last, now);
                }
            }
        }
        count
    }

    fn add(&mut self, kind: &'static Kind, entry: &Entry, last: Option<&Self>, now: &Now) {
        self.pause_until_us += PAUSE_PER_OBJECT_US;
        if !depends_on_content(kind) {
            let usage = Usage::of(kind, &Value::Null, now.wall_us).under(&self.quota, &self.hard);
            self.used.add(&usage);
            return;
        }

        let mut ends_at_us = None;
        let usage = match last.and_then(|last| last.known.get(&entry.mod_revision)) {
            Some(known) => known.clone(),
            None => {
                let object: Value =
                    api_json::from_slice(&entry.value_without_managed_fields()).unwrap_or_default();
                ends_at_us = abandoned_at_us(&object).filter(|at| *at > now.wall_us);
                Arc::new(Usage::of(kind, &object, now.wall_us).under(&self.quota, &self.hard))
            }
        };
        self.used.add(&usage);

        match ends_at_us {
            Some(at) => {
                self.changes_at_us = Some(self.changes_at_us.map_or(at, |other| other.min(at)))
            }
            None => drop(self.known.insert(entry.mod_revision, usage)),
        }
    }

    fn status_update(&self, key: &Key) -> Option<Intent> {
        let status = self.quota.status();
        if Resources::from(status.hard()) == self.hard
            && Resources::from(status.used()) == self.used
        {
            return None;
        }

        let wanted =
            typed!(ResourceQuotaStatus { hard: self.hard.to_list(), used: self.used.to_list() });
        let status = difference(status, &wanted)?;
        let at = self.quota.metadata().resource_version().parse().ok();
        Some(Intent::PatchStatus {
            target: Target::of(&RESOURCE_QUOTA, &key.namespace, &key.name),
            at,
            patch: typed!(ResourceQuota { status }).into_json(),
        })
    }
}
