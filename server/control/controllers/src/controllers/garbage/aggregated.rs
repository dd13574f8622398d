//! Garbage collection for the objects of aggregated APIs, and for the stored objects that they own.
//!
//! One key stands for the whole cluster, and lists those APIs periodically. The lists are no snapshot: an owner may be created
//! just after its kind was listed. So an owner counts as gone only when two passes in a row have missed it.

use std::collections::{BTreeMap, BTreeSet};

use api_kinds::api_registration::API_SERVICE;
use api_kinds::core::service::SERVICE;

use super::collector::{Action, OwnerState, collect, release_aggregated, release_stored};
use crate::controllers::aggregated::{Listing, apis};
use crate::objects::{Meta, Owner};
use crate::{Change, Controller, Key, Now, Plan, View};

pub(crate) static CONTROLLER: Controller = Controller::new("aggregated-garbage-collector", wakes, reconcile);

/// Between two passes: as often as the availability of these APIs is checked.
const PERIOD_US: i64 = 10_000_000;
/// Before the pass that confirms that an owner is gone.
const CONFIRMATION_US: i64 = 1_000_000;

#[derive(Default)]
struct LastPass {
    /// The UIDs of the owners that it did not find.
    missing: BTreeSet<String>,
    /// When the next pass is due, by the steady clock.
    next_us: i64,
}

fn wakes(_: &View, change: &Change) -> Vec<Key> {
    let may_add_api = change.is(&API_SERVICE) || (change.is(&SERVICE) && change.old.is_none());
    may_add_api.then(Key::default).into_iter().collect()
}

fn reconcile(view: &View, _: &Key, now: &Now) -> Plan {
    if apis(view).next().is_none() {
        return Plan::default();
    }
    let mut plan = Plan { memory: now.memory.clone(), ..Plan::default() };
    let first = LastPass::default();
    let last = now.recall().unwrap_or(&first);
    let mut next_us = last.next_us;
    if next_us <= now.steady_us {
        let Some(listing) = Listing::fetch(view, "", now, &mut plan) else { return plan };
        let missing = Pass::new(view, &listing, &last.missing).run(&mut plan);
        next_us = now.steady_us + if missing.is_subset(&last.missing) { PERIOD_US } else { CONFIRMATION_US };
        plan.remember(LastPass { missing, next_us });
    }
    plan.again_at(now.wall_us + next_us - now.steady_us);
    plan
}

struct Pass<'a> {
    view: &'a View,
    listing: &'a Listing,
    by_uid: BTreeMap<&'a str, &'a Meta>,
    /// The UIDs of the owners of listed objects.
    owners: BTreeSet<&'a str>,
    missing_before: &'a BTreeSet<String>,
    missing: BTreeSet<String>,
}

impl<'a> Pass<'a> {
    fn new(view: &'a View, listing: &'a Listing, missing_before: &'a BTreeSet<String>) -> Self {
        let by_uid = listing.objects().map(|object| (&*object.meta.uid, &object.meta)).collect();
        let owners = listing.objects().flat_map(|object| &*object.meta.owners).map(|owner| &*owner.uid).collect();
        Self { view, listing, by_uid, owners, missing_before, missing: BTreeSet::new() }
    }

    /// Plans the requests, and returns the UIDs of the owners that are missing.
    fn run(mut self, plan: &mut Plan) -> BTreeSet<String> {
        let Self { view, listing, .. } = self;
        for object in listing.objects() {
            let action = if object.meta.deleting && release_stored(view, &object.meta, plan) {
                release_aggregated(listing, &object.meta, plan).map(Action::Patch)
            } else {
                self.collect(&object.meta)
            };
            plan.intents.extend(action.map(|action| match action {
                Action::Patch(patch) => object.merge_metadata(patch),
                Action::Delete(propagation) => object.delete(propagation),
            }));
        }
        for (id, key) in view.dependents_of_unknown_kinds() {
            let Some(meta) = view.meta(id.kind(), key) else { continue };
            plan.intents.extend(self.collect(meta).map(|action| action.on_stored(id.kind(), meta)));
        }
        self.missing
    }

    fn collect(&mut self, meta: &Meta) -> Option<Action> {
        if meta.deleting {
            return None;
        }
        let states: Vec<_> = meta.owners.iter().map(|owner| self.state_of(meta, owner)).collect();
        collect(meta, &states, || self.owners.contains(&*meta.uid) || self.view.dependents(&meta.uid).next().is_some())
    }

    fn state_of(&mut self, dependent: &Meta, owner: &Owner) -> OwnerState {
        if let Some(found) = self.by_uid.get(&*owner.uid) {
            return OwnerState::of(found);
        }
        let stored = OwnerState::stored(self.view, dependent, owner);
        if stored != OwnerState::Unknown
            || !self.listing.kinds.contains(&(owner.group().to_owned(), owner.kind.clone()))
        {
            return stored;
        }
        self.missing.insert(owner.uid.clone());
        if self.missing_before.contains(&owner.uid) { OwnerState::Gone } else { OwnerState::Unknown }
    }
}
