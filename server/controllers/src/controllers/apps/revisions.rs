//! ControllerRevisions: the templates that a StatefulSet or a DaemonSet has had. Pods say by a label which one they were made of;
//! `kubectl rollout undo` lays an earlier one over the object.

use std::sync::Arc;

use api_json::{Value, json};
use api_kinds::apps::controller_revision::CONTROLLER_REVISION;

use crate::controllers::ownership::{Workload, managed_by};
use crate::objects::Meta;
use crate::{Deletion, Intent, Plan, Target, View};

/// The label of a pod that names the revision it was made of.
pub(super) const POD_LABEL: &str = "controller-revision-hash";

/// Characters of a workload's name in the names of its revisions: with the hash they are a DNS subdomain.
const PREFIX_MAX: usize = 223;

/// One template.
pub(super) struct Revision {
    pub(super) meta: Arc<Meta>,
    /// Counts up; the newest is in force.
    number: i64,
    object: Arc<Value>,
    /// Whether it holds the template that the workload has.
    pub(super) is_current: bool,
}

/// All templates that are remembered, the earliest first.
pub(super) struct History {
    pub(super) revisions: Vec<Revision>,
    /// The one in force.
    pub(super) newest: usize,
}

impl Revision {
    /// The template of pods.
    pub(super) fn template(&self) -> Value {
        let mut template = self.object["data"]["spec"]["template"].clone();
        if let Some(fields) = template.as_object_mut() {
            fields.remove("$patch");
        }
        template
    }
}

impl History {
    /// The revision in force.
    pub(super) fn newest(&self) -> &Revision {
        &self.revisions[self.newest]
    }
}

/// The revisions of a workload. When the one in force is still to be written, that is planned, and there is nothing to decide
/// on before it is done. Revisions are labelled with the hash of their template under `hash_label`.
pub(super) fn history(view: &View, workload: &Workload<'_>, hash_label: &str, plan: &mut Plan) -> Option<History> {
    let template = &workload.object["spec"]["template"];
    let uid = &workload.meta.uid;
    let read = |(id, key): &crate::view::ObjectRef| {
        let meta = view.meta(id.kind(), key)?.clone();
        let is_own = meta.controller().is_some_and(|owner| owner.uid == *uid) && !meta.deleting;
        let object = view.get(&CONTROLLER_REVISION, key).filter(|_| is_own && workload.selects(&meta))?.clone();
        let number = object["revision"].as_i64().unwrap_or(0);
        let mut revision = Revision { meta, number, object, is_current: false };
        revision.is_current = revision.template() == *template;
        Some(revision)
    };
    let kept = view.dependents(uid).filter(|(id, _)| std::ptr::eq(id.kind(), &CONTROLLER_REVISION));
    let mut revisions: Vec<Revision> = kept.filter_map(read).collect();
    let age = |revision: &Revision| (revision.number, revision.meta.created_us, revision.meta.name.clone());
    revisions.sort_by_cached_key(age);
    let Some(last) = revisions.len().checked_sub(1) else {
        create(view, workload, hash_label, 1, plan);
        return None;
    };
    let next = revisions[last].number.saturating_add(1);
    match revisions.iter().rposition(|revision| revision.is_current) {
        Some(index) if index == last => {}
        // Rolled back to: it is the newest again.
        Some(index) if !workload.meta.deleting => {
            let meta = &revisions[index].meta;
            let patch = json!({"metadata": {"uid": meta.uid}, "revision": next});
            let target = Target::of(&CONTROLLER_REVISION, &meta.namespace, &meta.name);
            plan.push(Intent::Patch { target, at: Some(meta.revision), patch });
            return None;
        }
        None if !workload.meta.deleting && !is_same_by_default(workload, &revisions[last]) => {
            create(view, workload, hash_label, next, plan);
            return None;
        }
        _ => revisions[last].is_current = true,
    }
    Some(History { revisions, newest: last })
}

/// Whether a revision differs from the workload's template only in what is filled in by default: a build that fills in more than
/// the one that wrote the revision is no reason to replace pods.
fn is_same_by_default(workload: &Workload<'_>, revision: &Revision) -> bool {
    let mut restored = workload.object.clone();
    restored["spec"]["template"] = revision.template();
    (workload.kind.strategy.default)(&mut restored);
    restored["spec"]["template"] == workload.object["spec"]["template"]
}

/// Plans the revision of the template that the workload has.
fn create(view: &View, workload: &Workload<'_>, hash_label: &str, number: i64, plan: &mut Plan) {
    let meta = workload.meta;
    if meta.deleting {
        return;
    }
    let mut template = workload.object["spec"]["template"].clone();
    template["$patch"] = "replace".into();
    let mut data = json!({"spec": {"template": template}});
    // kubectl compares it, byte by byte, with what it makes of the workload: a map that Go has written.
    data.sort_all_objects();
    let collisions = workload.object["status"]["collisionCount"].as_i64().unwrap_or(0);
    let hash = hash(&format!("{data}{collisions}"));
    let prefix = &meta.name[..meta.name.floor_char_boundary(PREFIX_MAX)];
    let target = Target::of(&CONTROLLER_REVISION, &meta.namespace, &format!("{prefix}-{hash}"));
    if view.meta(&CONTROLLER_REVISION, &crate::Key::new(&meta.namespace, &target.name)).is_some() {
        // Another template, or another's revision, has this name: the next look draws another.
        let patch = json!({"metadata": {"uid": meta.uid}, "status": {"collisionCount": collisions + 1}});
        plan.push(Intent::PatchStatus { target: workload.target(), at: Some(meta.revision), patch });
        return;
    }
    let mut labels = workload.object["spec"]["template"]["metadata"]["labels"].as_object().cloned().unwrap_or_default();
    labels.insert(hash_label.to_owned(), hash.into());
    let annotations = workload.object["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
    let metadata = json!({
        "name": target.name, "namespace": meta.namespace, "labels": labels, "annotations": annotations,
        "ownerReferences": [managed_by(workload.kind, meta)],
    });
    plan.push(Intent::Create { target, object: json!({"metadata": metadata, "data": data, "revision": number}) });
}

/// FNV-1 in letters that make no words, as Kubernetes names revisions.
fn hash(text: &str) -> String {
    const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
    let hash = text.bytes().fold(0x811c_9dc5_u32, |hash, byte| hash.wrapping_mul(0x0100_0193) ^ u32::from(byte));
    hash.to_string().bytes().map(|digit| char::from(ALPHABET[usize::from(digit) % ALPHABET.len()])).collect()
}

/// Deletes so many revisions, the first ones given first.
pub(super) fn forget<'a>(revisions: impl Iterator<Item = &'a Revision>, count: usize, plan: &mut Plan) {
    for meta in revisions.take(count).map(|revision| &revision.meta) {
        let deletion = Deletion { uid: Some(meta.uid.clone()), ..Deletion::default() };
        plan.push(Intent::Delete { target: Target::of(&CONTROLLER_REVISION, &meta.namespace, &meta.name), deletion });
    }
}

/// How many revisions are kept beside those in use; `None` for all.
pub(super) fn limit(workload: &Workload<'_>) -> Option<usize> {
    usize::try_from(workload.object["spec"]["revisionHistoryLimit"].as_i64().unwrap_or(10)).ok()
}
