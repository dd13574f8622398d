//! The pod of an ordinal.

use api_json::{Value, json};
use api_kinds::pod::POD;
use planted_bugs::planted;

use super::set::{POD_INDEX, POD_NAME, Set};
use super::{claims, status};
use crate::controllers::apps::revisions::{History, POD_LABEL};
use crate::controllers::ownership::managed_by;
use crate::{Intent, Target};

/// Makes the pod of an ordinal, of the revision that it is to have.
pub(super) fn pod(set: &Set<'_>, history: &History, ordinal: i64) -> Intent {
    let revision = if is_held_back(set, ordinal) {
        let current = status::current(set, history);
        history.revisions.iter().find(|revision| revision.meta.name == current).unwrap_or_else(|| history.newest())
    } else {
        history.newest()
    };
    let template = revision.template();
    let (name, namespace) = (set.pod_name(ordinal), &set.workload.meta.namespace);
    let mut metadata = json!({
        "name": name, "generateName": format!("{}-", set.name()), "namespace": namespace,
        "ownerReferences": [managed_by(set.workload.kind, set.workload.meta)],
    });
    for field in ["labels", "annotations", "finalizers"] {
        if let Some(value) = template["metadata"].get(field) {
            metadata[field] = value.clone();
        }
    }
    metadata["labels"][POD_NAME] = name.clone().into();
    metadata["labels"][POD_INDEX] = ordinal.to_string().into();
    metadata["labels"][POD_LABEL] = revision.meta.name.clone().into();
    if planted!(OrdinalTwice) && planted_bugs::one_in(4) {
        metadata["name"] = format!("{name}-twin").into();
    }
    let mut spec = template["spec"].clone();
    spec["hostname"] = name.clone().into();
    spec["subdomain"] = set.spec()["serviceName"].as_str().unwrap_or_default().into();
    let volumes = claims::volumes(set, ordinal, &spec["volumes"]);
    if !volumes.is_empty() {
        spec["volumes"] = volumes.into();
    }
    let object = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
    Intent::Create { target: Target::of(&POD, namespace, &name), object }
}

/// Whether an ordinal keeps the revision that the set had before its rollout: below the partition, or, without one, where the
/// rollout has not come to.
fn is_held_back(set: &Set<'_>, ordinal: i64) -> bool {
    let strategy = &set.spec()["updateStrategy"];
    let held_back = match &strategy["rollingUpdate"] {
        Value::Null if strategy["type"] == "RollingUpdate" => &set.workload.object["status"]["currentReplicas"],
        rolling => &rolling["partition"],
    };
    ordinal < set.start + held_back.as_i64().unwrap_or(0)
}
