//! The garbage collector: what has lost all its owners goes, what has lost some forgets them, and what is deleted in the
//! foreground waits for what it owns.

use std::collections::BTreeSet;

use api_kinds::Kind;
use api_types::meta::ObjectMeta;
use api_types::typed;
use planted_bugs::planted;

use crate::objects::{FOREGROUND, Meta, ORPHAN};
use crate::view::{ObjectRef, OwnerLookup};
use crate::{Change, Controller, Deletion, Intent, Key, Now, Plan, Target, View};

pub(crate) static CONTROLLER: Controller = Controller::new("generic-garbage-collector", wakes, reconcile);

/// How often an object is looked at whose owner is of an unknown kind: its definition may be created later.
const UNKNOWN_OWNER_RETRY_US: i64 = 30_000_000;

/// A key for objects of all kinds: its name is the storage key.
pub(crate) fn encode(kind: &Kind, key: &Key) -> Key {
    Key::new("", kind.key(&key.namespace, &key.name))
}

/// The kind and key that [`encode`] was given.
pub(crate) fn decode(view: &View, key: &Key) -> Option<(&'static Kind, Key)> {
    view.locate(key.name.as_bytes()).map(|(id, key)| (id.kind(), key))
}

fn wakes(view: &View, change: &Change) -> Vec<Key> {
    let (old, new) = (change.old.as_deref(), change.new.as_deref());
    let mut keys = Vec::new();
    let has_new_owners = |new: &Meta| *new.owners != *old.map_or(&[][..], |old| &old.owners);
    if new.is_some_and(|meta| has_new_owners(meta) || (meta.deleting && meta.awaits_collector())) {
        keys.push(encode(change.kind, &change.key));
    }
    // Its dependents lose an owner when it is gone, and go before it when it is deleted in the foreground.
    let is_lost = match (old, new) {
        (_, None) => true,
        (old, Some(new)) => new.waits_for_dependents() && !old.is_some_and(Meta::waits_for_dependents),
    };
    if let Some(meta) = new.or(old).filter(|_| is_lost) {
        keys.extend(view.dependents(&meta.uid).map(|(id, key)| encode(id.kind(), key)));
    }
    // An owner may have waited for this one alone.
    for owner in old.into_iter().flat_map(|old| &*old.owners).filter(|owner| owner.blocks) {
        if !new.is_some_and(|new| blocks(new, &owner.uid))
            && let OwnerLookup::Alive((id, key), meta) = view.owner(&change.key.namespace, owner)
            && meta.waits_for_dependents()
        {
            keys.push(encode(id.kind(), &key));
        }
    }
    keys
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    let mut plan = Plan::default();
    let Some((kind, key)) = decode(view, key) else { return plan };
    let Some(meta) = view.meta(kind, &key) else { return plan };
    if meta.deleting {
        release(view, kind, meta, &mut plan);
    } else if !meta.owners.is_empty() {
        collect(view, kind, meta, now, &mut plan);
    }
    plan
}

/// Deletes an object of which no owner is left. One that has another living owner forgets those that are gone, and those that
/// wait for their dependents: they would wait for ever.
fn collect(view: &View, kind: &'static Kind, meta: &Meta, now: &Now, plan: &mut Plan) {
    let (mut lost, mut is_waited_for) = (Vec::new(), false);
    for owner in &*meta.owners {
        match view.owner(&meta.namespace, owner) {
            OwnerLookup::Alive(_, found) if found.waits_for_dependents() => {
                is_waited_for = true;
                lost.push(owner);
            }
            OwnerLookup::Alive(..) => {}
            OwnerLookup::Gone => lost.push(owner),
            OwnerLookup::Unknown => return plan.again_at(now.wall_us + UNKNOWN_OWNER_RETRY_US),
        }
    }
    if lost.len() < meta.owners.len() && !planted!(LivingOwnerForgotten) {
        if !lost.is_empty() {
            let left = meta.references_except(|owner| lost.contains(&owner));
            plan.push(Intent::merge_metadata(kind, meta, typed!(ObjectMeta { uid: meta.uid, owner_references: left })));
        }
        return;
    }
    let has_dependents = || view.dependents(&meta.uid).next().is_some();
    let propagation = if is_waited_for && has_dependents() {
        "Foreground"
    } else if meta.has_finalizer(ORPHAN) {
        // What was asked for in advance holds.
        "Orphan"
    } else if meta.has_finalizer(FOREGROUND) {
        "Foreground"
    } else {
        "Background"
    };
    // At this revision: somebody may be giving it another owner, or none at all.
    let deletion = Deletion {
        uid: Some(meta.uid.clone()),
        at: Some(meta.revision),
        propagation: Some(propagation),
        grace_period_s: None,
    };
    plan.push(Intent::Delete { target: Target::of(kind, &meta.namespace, &meta.name), deletion });
}

/// Takes a finalizer of the garbage collector off an object that is being deleted, once what it stands for is done.
fn release(view: &View, kind: &'static Kind, meta: &Meta, plan: &mut Plan) {
    let done = if meta.has_finalizer(ORPHAN) {
        for (id, key) in view.dependents(&meta.uid) {
            let Some(dependent) = view.meta(id.kind(), key) else { continue };
            let left = dependent.references_except(|owner| owner.uid == meta.uid);
            let patch = typed!(ObjectMeta { uid: dependent.uid, owner_references: left });
            plan.push(Intent::merge_metadata(id.kind(), dependent, patch));
        }
        plan.intents.is_empty().then_some(ORPHAN)
    } else {
        let is_held = || view.dependents(&meta.uid).any(|dependent| holds(view, dependent, &meta.uid));
        (meta.has_finalizer(FOREGROUND) && !is_held()).then_some(FOREGROUND)
    };
    if let Some(done) = done {
        let left: Vec<&String> = meta.finalizers.iter().filter(|name| *name != done).collect();
        plan.push(Intent::merge_metadata(kind, meta, typed!(ObjectMeta { uid: meta.uid, finalizers: left })));
    }
}

/// Whether an object names an owner whose deletion it blocks.
fn blocks(meta: &Meta, uid: &str) -> bool {
    meta.owners.iter().any(|owner| owner.blocks && owner.uid == uid)
}

/// Whether an owner has to wait for a dependent. It has not when the dependent itself waits for that owner: in such a circle
/// nobody would ever go.
fn holds(view: &View, (id, key): &ObjectRef, uid: &str) -> bool {
    view.meta(id.kind(), key).is_some_and(|meta| blocks(meta, uid) && !waits_for(view, meta, uid))
}

/// Whether an object that is deleted in the foreground waits for another, itself or by those that it waits for.
fn waits_for(view: &View, meta: &Meta, uid: &str) -> bool {
    let mut seen = BTreeSet::new();
    let mut open = vec![meta];
    while let Some(meta) = open.pop() {
        if !meta.waits_for_dependents() || !seen.insert(&meta.uid) {
            continue;
        }
        let dependents = view.dependents(&meta.uid).filter_map(|(id, key)| view.meta(id.kind(), key));
        for dependent in dependents.filter(|dependent| blocks(dependent, &meta.uid)) {
            if dependent.uid == uid {
                return true;
            }
            open.push(dependent);
        }
    }
    false
}
