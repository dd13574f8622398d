//! The pod of a node.

use api_json::json;
use api_kinds::pod::POD;
use server_scheduler::tolerations;

use super::set::{POD_GENERATION, Set, TEMPLATE_GENERATION};
use crate::controllers::apps::revisions::POD_LABEL;
use crate::controllers::ownership::managed_by;
use crate::{Intent, Target};

/// Makes a pod for a node. It names the node by its affinity, and is bound by the scheduler like any other.
pub(super) fn pod(set: &Set<'_>, node: &str) -> Intent {
    let own = set.workload.meta;
    let template = &set.workload.object["spec"]["template"];
    let mut metadata = json!({
        "generateName": format!("{}-", own.name), "namespace": own.namespace,
        "ownerReferences": [managed_by(set.workload.kind, own)],
    });
    for field in ["labels", "annotations", "finalizers"] {
        if let Some(value) = template["metadata"].get(field) {
            metadata[field] = value.clone();
        }
    }
    if let Some(generation) = set.workload.object["metadata"]["annotations"][TEMPLATE_GENERATION].as_str() {
        metadata["labels"][POD_GENERATION] = generation.into();
    }
    metadata["labels"][POD_LABEL] = set.history.newest().meta.labels.get(POD_LABEL).into();
    let mut spec = template["spec"].clone();
    spec["tolerations"] = tolerations(&spec).into();
    let this = json!({"key": "metadata.name", "operator": "In", "values": [node]});
    // What else the template requires of nodes, this one fulfils.
    spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
        json!({"nodeSelectorTerms": [{"matchFields": [this]}]});
    let object = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
    Intent::Create { target: Target::of(&POD, &own.namespace, ""), object }
}
