//! The plan of an undo: a pure function from the history to the writes that take chosen changes back.
//!
//! A restored object has a new UID. The garbage collector would delete a dependent that names the old one, and a controller would
//! replace dependents that are not back yet. So dependents are created first, without those owners, and are linked to them last.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api_json::Value;
use api_types::View;
use api_types::core::{PersistentVolume, PersistentVolumeClaim};
use api_types::meta::{ObjectMeta, OwnerReference};
use planted_bugs::planted;

use crate::change::{CLAIMS, Change, DEFINITIONS, Key, NAMESPACES, is_terminating, meta, meta_mut};
use crate::diff::{self, Edit};
use crate::kinds;

/// What a plan is made from.
#[derive(Debug, Default)]
pub struct Past {
    /// The revisions and objects of the changes to take back.
    pub chosen: BTreeSet<(u64, Key)>,
    /// The chosen changes and all later ones of what they may have affected, the oldest first.
    pub log: Vec<Change>,
    /// The volume of each deleted claim as it was then, by name.
    pub volumes: BTreeMap<String, Value>,
    /// For each [`scope`] in the log, the first revision that was not read.
    pub unread: BTreeMap<Key, u64>,
}

/// The writes, in order, and what is not written.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    /// The writes.
    pub steps: Vec<Step>,
    /// What is left as it is, and why.
    pub notes: Vec<(Key, String)>,
    /// Objects whose deletion is under way. The plan is not complete until they are gone.
    pub pending: Vec<Key>,
    /// For deleted objects, by UID, the UID of the object that has their name now.
    pub successors: BTreeMap<String, String>,
    /// For each part of the history that the plan is made from, the first revision that it does not know.
    pub unread: BTreeMap<Key, u64>,
}

/// What is done about one object.
#[derive(Debug, PartialEq)]
pub struct Step {
    /// The object's name.
    pub key: Key,
    /// The object that the step is about: its last version, or the one to restore.
    pub object: Value,
    /// The write.
    pub action: Action,
}

/// A write of an undo.
#[derive(Debug, PartialEq)]
pub enum Action {
    /// Deletes the object, unless a person has worked on it or in it since the plan.
    Delete,
    /// Takes these updates back.
    Revert(Vec<Edit>),
    /// Creates this in the object's place, and links it to the object's owners.
    Restore(Value),
    /// Creates a claim's volume again, or frees it from the deleted claim.
    Reserve,
    /// Gives an existing object these owners back.
    Link(Vec<OwnerReference>),
}

/// The changes of one UID.
struct Life<'a> {
    key: &'a Key,
    changes: Vec<&'a Change>,
    chosen: Vec<&'a Change>,
    last: &'a Change,
}

impl<'a> Life<'a> {
    fn deletion(&self) -> Option<&'a Change> {
        self.changes.iter().copied().find(|change| change.is_deletion())
    }

    fn is_alive(&self) -> bool {
        !self.last.object.is_null() && !is_terminating(&self.last.object)
    }

    fn is_unreadable(&self) -> bool {
        self.changes.iter().any(|change| change.is_unreadable)
    }

    fn is_creation_chosen(&self) -> bool {
        self.chosen.iter().any(|change| change.is_creation())
    }

    /// The object as it was before a revision, if it has changed since.
    fn before(&self, revision: u64) -> Option<&'a Value> {
        let next = self.changes.iter().find(|change| change.revision >= revision)?;
        Some(&next.previous).filter(|object| !object.is_null() && !is_terminating(object))
    }

    /// The chosen updates before a revision.
    fn edits(&self, before: u64) -> Vec<Edit> {
        let updates = self.chosen.iter().filter(|it| it.verb() == "changed" && it.revision < before);
        updates.map(|it| Edit { before: it.previous.clone(), after: it.object.clone() }).collect()
    }
}

/// A deleted object that should come back.
struct Lost {
    object: Value,
    /// The revision of the chosen deletion that it went with.
    cause: u64,
}

struct Planner<'a> {
    past: &'a Past,
    lives: BTreeMap<&'a str, Life<'a>>,
    /// The last change under each name.
    latest: BTreeMap<&'a Key, &'a Change>,
    /// For each namespace, the revision of its last creation by another client than an undo.
    created_at: BTreeMap<&'a Key, u64>,
    lost: BTreeMap<&'a str, Lost>,
    /// The UIDs that the plan deletes.
    doomed: BTreeSet<&'a str>,
    plan: Plan,
}

/// Plans an undo.
pub fn plan(past: &Past) -> Plan {
    let (mut lives, mut latest) = (BTreeMap::new(), BTreeMap::new());
    for change in &past.log {
        let new = || Life { key: &change.key, changes: Vec::new(), chosen: Vec::new(), last: change };
        let life = lives.entry(change.uid.as_str()).or_insert_with(new);
        life.changes.push(change);
        life.last = change;
        if past.chosen.contains(&(change.revision, change.key.clone())) {
            life.chosen.push(change);
        }
        latest.insert(&change.key, change);
    }
    let creations = past.log.iter().filter(|it| it.key.is(NAMESPACES) && it.is_creation() && !it.is_by_undo());
    let created_at = creations.map(|it| (&it.key, it.revision)).collect();
    let mut planner = Planner {
        past,
        lives,
        latest,
        created_at,
        lost: BTreeMap::new(),
        doomed: BTreeSet::new(),
        plan: Plan { unread: past.unread.clone(), ..Plan::default() },
    };
    planner.find_lost();
    planner.delete_created();
    planner.revert_updated();
    planner.drop_unrestorable();
    planner.restore_lost();
    planner.link_orphans();
    planner.plan
}

/// Whether deleting `container` deletes the object with this key, whatever its owners.
fn contains(container: &Key, key: &Key) -> bool {
    container.is(NAMESPACES) && key.namespace == container.name
        || container.is(DEFINITIONS) && key.is(&container.name)
        || container.is("services") && *key == Key::core("endpoints", &container.namespace, &container.name)
}

/// The part of the history that a change may have affected. `verb` is its [`Change::verb`].
pub fn scope(key: &Key, verb: &str) -> Key {
    match verb {
        "changed" => key.clone(),
        _ if key.is(NAMESPACES) => Key::core("", &key.name, ""),
        "created" if key.namespace.is_empty() && !key.is(DEFINITIONS) => key.clone(),
        _ => Key::core("", &key.namespace, ""),
    }
}

/// Whether a change is a person's work.
pub fn is_work(change: &Change) -> bool {
    !change.is_by_system() && !is_noise(change)
}

/// Says what a change has done to an object, or to one that its deletion would take with it.
pub fn work_on(key: &Key, uid: &str, change: &Change) -> Option<String> {
    let touches = change.uid == uid || contains(key, &change.key) || owners(&change.object).any(|owner| owner == uid);
    let what = || if change.uid == uid { "it".to_owned() } else { change.key.to_string() };
    touches.then(|| format!("{} has {} {} since", change.user, change.verb(), what()))
}

/// The UIDs of the objects without which the cluster deletes this one.
fn owners(object: &Value) -> impl Iterator<Item = &str> {
    let meta = meta(object);
    meta.owner_references().iter().map(OwnerReference::uid).chain(meta.annotations().get(kinds::ACCOUNT_UID))
}

impl<'a> Planner<'a> {
    /// Finds the objects whose deletion is chosen, and all that went with them.
    fn find_lost(&mut self) {
        let mut dependents: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (uid, life) in &self.lives {
            // What a person has deleted in the meantime was not meant to stay. An operator may delete its own dependents.
            if let Some(deletion) = life.deletion().filter(|it| it.is_by_system() || it.user.starts_with("system:")) {
                owners(&deletion.previous).for_each(|owner| dependents.entry(owner).or_default().push(uid));
            }
        }
        let roots = self
            .lives
            .iter()
            .filter_map(|(uid, life)| Some((*uid, life.chosen.iter().find(|it| it.is_deletion())?.revision)));
        let mut queue: Vec<(&str, u64)> = roots.collect();
        // The earliest cause is taken first, and decides the version.
        queue.sort_by_key(|(_, cause)| Reverse(*cause));
        while let Some((uid, cause)) = queue.pop() {
            let life = &self.lives[uid];
            let Some(object) =
                life.before(cause).filter(|_| !self.lost.contains_key(uid) && !life.is_creation_chosen())
            else {
                continue;
            };
            if life.is_unreadable() {
                self.plan.notes.push((life.key.clone(), UNREADABLE.to_owned()));
                continue;
            }
            let mut object = object.clone();
            let kept = diff::revert(&mut object, &life.edits(cause));
            self.plan.notes.extend(changed_since(life.key, &kept));
            self.lost.insert(uid, Lost { object, cause });
            let collected = dependents.get(uid).filter(|_| !planted!(UndoForgetsDependents));
            queue.extend(collected.into_iter().flatten().map(|dependent| (*dependent, cause)));
            if [NAMESPACES, DEFINITIONS, "services"].iter().any(|kind| life.key.is(kind)) {
                let end =
                    if life.last.object.is_null() && !life.key.is("services") { life.last.revision } else { u64::MAX };
                let inside = self.lives.iter().filter(|(_, other)| {
                    contains(life.key, other.key) && other.deletion().is_some_and(|deletion| deletion.revision <= end)
                });
                queue.extend(inside.map(|(uid, _)| (*uid, cause)));
            }
        }
    }

    /// Deletes what the chosen changes created, unless another person has worked on it or in it.
    fn delete_created(&mut self) {
        let is_foreign =
            |change: &&Change| !self.past.chosen.contains(&(change.revision, change.key.clone())) && is_work(change);
        let foreign: Vec<&Change> = self.past.log.iter().filter(is_foreign).collect();
        let mut created: Vec<_> = self
            .lives
            .iter()
            .filter(|(_, life)| life.is_creation_chosen() && life.is_alive() && !life.last.is_unreadable)
            .collect();
        created.sort_by_key(|(_, life)| Reverse(life.changes[0].revision));
        for (uid, life) in created {
            let mut later = foreign.iter().filter(|change| change.revision > life.changes[0].revision);
            if let Some(why) = later.find_map(|change| work_on(life.key, uid, change)) {
                self.plan.notes.push((life.key.clone(), why));
            } else {
                self.doomed.insert(uid);
                self.plan.steps.push(Step {
                    key: life.key.clone(),
                    object: life.last.object.clone(),
                    action: Action::Delete,
                });
            }
        }
    }

    fn revert_updated(&mut self) {
        for (uid, life) in &self.lives {
            let edits = life.edits(u64::MAX);
            if edits.is_empty() || life.is_creation_chosen() || self.lost.contains_key(uid) {
                continue;
            }
            if !life.is_alive() || life.is_unreadable() {
                let why = if life.is_alive() { UNREADABLE } else { "it has been deleted since" };
                self.plan.notes.push((life.key.clone(), why.to_owned()));
                continue;
            }
            let (object, mut reverted) = (life.last.object.clone(), life.last.object.clone());
            self.plan.notes.extend(changed_since(life.key, &diff::revert(&mut reverted, &edits)));
            if reverted != object {
                self.plan.steps.push(Step { key: life.key.clone(), object, action: Action::Revert(edits) });
            }
        }
    }

    /// The object that has this name now, and that the plan does not delete.
    fn holder(&self, key: &Key) -> Option<&'a Change> {
        self.latest.get(key).copied().filter(|change| !change.object.is_null() && !self.doomed.contains(&*change.uid))
    }

    /// The UID under which an owner will exist, or its old one if it is restored; `None` if it stays deleted.
    fn owner_in_the_end(&self, uid: &'a str) -> Option<&'a str> {
        let Some(life) = self.lives.get(uid) else { return Some(uid) };
        let holder = self.holder(life.key).filter(|holder| !is_terminating(&holder.object));
        holder.map(|holder| holder.uid.as_str()).or(self.lost.contains_key(uid).then_some(uid))
    }

    /// Takes out what must not or cannot come back, and then what depends on that.
    fn drop_unrestorable(&mut self) {
        loop {
            let dropped: Vec<_> =
                self.lost.iter().filter_map(|(uid, lost)| Some((*uid, self.obstacle(uid, lost)?))).collect();
            if dropped.is_empty() {
                return;
            }
            for (uid, why) in dropped {
                self.lost.remove(uid);
                let life = &self.lives[uid];
                if why != DERIVED || !life.chosen.is_empty() {
                    self.plan.notes.push((life.key.clone(), why.to_owned()));
                }
            }
        }
    }

    fn obstacle(&self, uid: &str, lost: &Lost) -> Option<&'static str> {
        let key = self.lives[uid].key;
        let is_gone = |container: &Key| {
            self.latest.get(container).is_some_and(|last| last.object.is_null() || is_terminating(&last.object))
                && !self.lost.keys().any(|uid| self.lives[uid].key == container)
        };
        // A new namespace of the same name may be another tenant's, who must not get the old one's Secrets and volumes.
        let namespace = Key::core(NAMESPACES, "", &key.namespace);
        let is_replaced = self.created_at.get(&namespace).is_some_and(|revision| *revision > lost.cause)
            && self.holder(&namespace).is_some_and(|holder| !is_terminating(&holder.object));
        let references = meta(&lost.object).owner_references();
        let is_ownerless = !references.is_empty()
            && references.iter().all(|owner| {
                self.lives.get_key_value(owner.uid()).is_some_and(|(uid, _)| self.owner_in_the_end(uid).is_none())
            });
        let obstacles = [
            (kinds::is_derived(key, &lost.object), DERIVED),
            (kinds::has_finished(key, &lost.object), "it had finished, and would run again"),
            (is_gone(&namespace), "its namespace is deleted: undo that"),
            (is_replaced, "another namespace has the name of its own now"),
            (is_ownerless, "its owner stays deleted"),
        ];
        obstacles.into_iter().find_map(|(applies, why)| applies.then_some(why))
    }

    /// How many restored owners are above an object. Bounded, for owners may form a circle.
    fn depth(&self, uid: &str) -> usize {
        let owner = |uid: &&str| owners(&self.lost.get(*uid)?.object).find(|owner| self.lost.contains_key(owner));
        std::iter::successors(owner(&uid), owner).take(self.lost.len()).count()
    }

    fn restore_lost(&mut self) {
        let mut order: Vec<&str> = self.lost.keys().copied().collect();
        order.sort_by_cached_key(|uid| {
            (kinds::stage(self.lives[uid].key), Reverse(self.depth(uid)), self.lives[uid].key)
        });
        for uid in order {
            let (key, object) = (self.lives[uid].key, self.lost[uid].object.clone());
            let mut body = kinds::fresh(key, &object);
            let holder = self.holder(key);
            if holder.is_some_and(|holder| is_terminating(&holder.object)) {
                self.plan.pending.push(key.clone());
            }
            let holder = holder.filter(|holder| !is_terminating(&holder.object));
            if key.is(CLAIMS) {
                self.reserve_volume(key, &mut body, holder);
            }
            let mut owners = Vec::new();
            for owner in meta(&object).owner_references().iter() {
                let known = self.lives.get_key_value(owner.uid()).map(|(uid, _)| *uid);
                match known.map(|uid| self.owner_in_the_end(uid)) {
                    Some(None) => continue,
                    Some(Some(now)) if now != owner.uid() => {
                        drop(self.plan.successors.insert(owner.uid().to_owned(), now.to_owned()))
                    }
                    _ => {}
                }
                owners.push(owner.clone());
            }
            let Some(holder) = holder else {
                let mut object = object;
                meta_mut(&mut object).remove(ObjectMeta::OWNER_REFERENCES);
                owners.into_iter().for_each(|owner| meta_mut(&mut object).owner_references_mut().push(owner));
                self.plan.steps.push(Step { key: key.clone(), object, action: Action::Restore(body) });
                continue;
            };
            self.plan.successors.insert(uid.to_owned(), holder.uid.clone());
            if !diff::lines(key, &body, &kinds::fresh(key, &holder.object), false).is_empty() {
                self.plan.notes.push((key.clone(), "another object has its name now".to_owned()));
            } else if self.lacks_some(&holder.object, &owners) {
                // An undo that was interrupted has created it.
                self.plan.steps.push(Step {
                    key: key.clone(),
                    object: holder.object.clone(),
                    action: Action::Link(owners),
                });
            }
        }
    }

    /// The UID that an owner has now, or its old one if it is not back.
    fn successor<'s>(&'s self, owner: &'s OwnerReference) -> &'s str {
        self.plan.successors.get(owner.uid()).map_or(owner.uid(), String::as_str)
    }

    /// Whether an object lacks some of these owners, and has no others.
    fn lacks_some(&self, object: &Value, wanted: &[OwnerReference]) -> bool {
        let present = meta(object).owner_references();
        present.len() < wanted.len()
            && present.iter().all(|owner| wanted.iter().any(|old| self.successor(old) == owner.uid()))
    }

    /// Plans for the volume of a claim. `holder` is a claim that has its name now.
    fn reserve_volume(&mut self, key: &Key, claim: &mut Value, holder: Option<&Change>) {
        let name = PersistentVolumeClaim::of(claim).spec().volume_name().to_owned();
        let holder = holder.map(|holder| PersistentVolumeClaim::of(&holder.object));
        let is_settled = |claim: &PersistentVolumeClaim| {
            claim.spec().volume_name() != name
                || claim.metadata().annotations().contains_key("pv.kubernetes.io/bind-completed")
        };
        let volume_key = Key::core("persistentvolumes", "", &name);
        if name.is_empty()
            || holder.is_some_and(is_settled)
            || self.plan.steps.iter().any(|step| step.key == volume_key && step.action != Action::Delete)
        {
            return;
        }
        // A claim may name any volume. Only the volume says whose it was.
        let was_bound = |volume: &Value| {
            let bound = PersistentVolume::of(volume).spec().claim_ref();
            bound.namespace() == key.namespace && bound.name() == key.name
        };
        match self.past.volumes.get(&name) {
            Some(volume) if !was_bound(volume) => {}
            None => {
                let why =
                    format!("you may not see its past; {key} stays Pending until an administrator repeats this undo");
                self.plan.notes.push((volume_key, why));
            }
            Some(volume) if kinds::is_destroyed_with_claim(volume) => {
                kinds::forget_volume(claim);
                self.plan
                    .notes
                    .push((volume_key, format!("its provisioner deletes the data; {key} gets an empty volume")));
            }
            Some(volume) => {
                self.plan.steps.push(Step { key: volume_key, object: volume.clone(), action: Action::Reserve })
            }
        }
    }

    /// Gives their owners back to the dependents that a deletion has left alive.
    fn link_orphans(&mut self) {
        // An undo that was interrupted has created the owner.
        let is_restored = |uid: &String| self.lives[uid.as_str()].changes[0].is_by_undo();
        for life in self.lives.values().filter(|life| life.is_alive()) {
            let now = meta(&life.last.object).owner_references();
            let has_controller = now.iter().any(|owner| owner.controller() == Some(true));
            let former = life.changes.iter().filter(|change| change.is_by_system()).flat_map(|change| {
                meta(&change.previous).owner_references().iter().filter(|owner| {
                    self.lost.get(owner.uid()).is_some_and(|lost| lost.cause <= change.revision)
                        && self.plan.successors.get(owner.uid()).is_none_or(is_restored)
                        && now.iter().all(|present| present.uid() != self.successor(owner))
                        && (!has_controller || owner.controller() != Some(true))
                        && owners(&change.object).all(|kept| kept != owner.uid())
                })
            });
            let former: Vec<OwnerReference> = former.cloned().collect();
            if !former.is_empty() {
                self.plan.steps.push(Step {
                    key: life.key.clone(),
                    object: life.last.object.clone(),
                    action: Action::Link(former),
                });
            }
        }
    }
}

/// Why pods of a ReplicaSet and the like are not restored. It is said only of an object that the user has named.
const DERIVED: &str = "a controller makes it again";

/// Why an object is left alone whose versions cannot be read.
const UNREADABLE: &str = "its past is purged, or its encryption key is gone";

/// Whether a change has left all as it was, but for the status.
pub fn is_noise(change: &Change) -> bool {
    change.verb() == "removed"
        || change.verb() == "changed" && diff::lines(&change.key, &change.previous, &change.object, false).is_empty()
}

fn changed_since(key: &Key, fields: &[String]) -> Option<(Key, String)> {
    (!fields.is_empty()).then(|| (key.clone(), format!("changed since: {}", fields.join(", "))))
}
