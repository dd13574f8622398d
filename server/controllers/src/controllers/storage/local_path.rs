//! The built-in provisioner: each volume is a folder on one node.
//!
//! It does no I/O. The volume is a `hostPath` that the kubelet creates at the first mount, and an annotation on the Node
//! tells the agent to remove the folder of a deleted volume.

use api_json::{Value, json};
use api_kinds::core::node::NODE;
use api_kinds::path::{has, items, text};
use api_kinds::storage::claim::PERSISTENT_VOLUME_CLAIM;
use api_kinds::storage::storage_class::STORAGE_CLASS;
use api_kinds::storage::volume::PERSISTENT_VOLUME;

use super::annotations::{PROVISIONED_BY, PROVISIONER, SELECTED_NODE};
use super::matching;
use crate::objects::storage::class_name;
use crate::objects::{Object, conditions};
use crate::{Change, Controller, Index, Intent, Key, Now, Plan, Target, View};

pub(crate) static CONTROLLER: Controller =
    Controller::new("local-path-provisioner", wakes, reconcile).of(&PERSISTENT_VOLUME_CLAIM);

/// The `provisioner` of its StorageClasses.
pub(super) const NAME: &str = "trireme.io/local-path";
/// Annotation of a Node: the folder in which its agent keeps volumes.
pub(super) const NODE_FOLDER: &str = "trireme.io/local-volumes";
/// The folder on a node that names none, as one with a stock kubelet.
const DEFAULT_FOLDER: &str = "/var/lib/trireme/volumes";
/// Prefix of a Node's annotations that name the folders to remove.
const RELEASED: &str = "released.trireme.io/";
/// Keeps a volume until its node has been told to remove the folder, even if a user deletes it before its claim.
const FINALIZER: &str = "trireme.io/local-path";
/// How often a claim with immediate binding looks for a node while there is none: the resync of Kubernetes' binder.
const RETRY_US: i64 = 15_000_000;

fn wakes(view: &View, change: &Change) -> Vec<Key> {
    if change.is(&STORAGE_CLASS) {
        return view.keys(Index::UnboundClaims(change.key.name.clone())).cloned().collect();
    }
    change.key_if(&PERSISTENT_VOLUME_CLAIM)
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    let Some((claim, class)) = order(view, key) else { return Plan::default() };
    let failure = |why: &str| {
        let message = format!("failed to provision volume with StorageClass {:?}: {why}", class.meta.name);
        claim.warning("ProvisioningFailed", message)
    };
    if let Some(why) = unsupported(claim) {
        return Plan::report_once(now, [failure(why)]);
    }
    let selected = claim.annotation(SELECTED_NODE);
    let node = match selected {
        Some(name) => view.named(&NODE, name),
        None if class.json["volumeBindingMode"] == "WaitForFirstConsumer" => return Plan::default(),
        None => choose_node(view, claim, class),
    };
    match (node, selected) {
        (Some(node), _) => {
            let name = volume_name(claim);
            let mut plan = Plan::of(now.refused("create").map(failure));
            plan.push(Intent::Create {
                target: Target::of(&PERSISTENT_VOLUME, "", &name),
                object: volume(claim, class, node),
            });
            plan.push(claim.normal("ProvisioningSucceeded", format!("Successfully provisioned volume {name}")));
            plan
        }
        // Without the annotation the scheduler chooses again.
        (None, Some(name)) => Plan::of([
            claim.patch(json!({"metadata": {"annotations": {SELECTED_NODE: null}}})),
            failure(&format!("node {name:?} not found")),
        ]),
        (None, None) => {
            let plan = Plan::report_once(now, [failure("no ready node without taints is in its topology")]);
            Plan { again_at_us: Some(now.wall_us + RETRY_US), ..plan }
        }
    }
}

/// A claim and its class, if the claim waits for this provisioner.
fn order<'a>(view: &'a View, key: &Key) -> Option<(Object<'a>, Object<'a>)> {
    let claim = view.object(&PERSISTENT_VOLUME_CLAIM, key)?;
    let waits = claim.annotation(PROVISIONER) == Some(NAME)
        && !claim.meta.deleting
        && text(claim.spec(), "volumeName").is_empty()
        && view.named(&PERSISTENT_VOLUME, &volume_name(claim)).is_none();
    Some((claim, view.named(&STORAGE_CLASS, class_name(claim.json)).filter(|_| waits)?))
}

fn volume_name(claim: Object<'_>) -> String {
    format!("pvc-{}", claim.meta.uid)
}

/// What a claim asks for that a new folder cannot be.
fn unsupported(claim: Object<'_>) -> Option<&'static str> {
    let spec = claim.spec();
    let checks = [
        (matching::is_block(claim), "a folder is not a block device"),
        (has(spec, "selector"), "a claim with a selector binds to existing volumes only"),
        (has(spec, "dataSource") || has(spec, "dataSourceRef"), "data sources are not supported"),
        (!text(spec, "volumeAttributesClassName").is_empty(), "VolumeAttributesClasses are not supported"),
    ];
    checks.into_iter().find_map(|(applies, why)| applies.then_some(why))
}

/// A node for a claim with immediate binding.
fn choose_node<'a>(view: &'a View, claim: Object<'_>, class: Object<'_>) -> Option<Object<'a>> {
    let topologies = items(class.json, "allowedTopologies");
    let is_in = |node: &Value, topology: &Value| {
        let mut terms = items(topology, "matchLabelExpressions").iter();
        terms.all(|term| items(term, "values").contains(&node["metadata"]["labels"][text(term, "key")]))
    };
    let usable = view.list(&NODE, "").filter(|(_, node)| {
        conditions::is(node, "Ready", "True")
            && items(&node["spec"], "taints").iter().all(|taint| taint["effect"] == "PreferNoSchedule")
            && (topologies.is_empty() || topologies.iter().any(|topology| is_in(node, topology)))
    });
    view.object(&NODE, matching::spread(claim, &usable.map(|(key, _)| key).collect::<Vec<_>>())?)
}

fn volume(claim: Object<'_>, class: Object<'_>, node: Object<'_>) -> Value {
    const HOSTNAME: &str = "kubernetes.io/hostname";
    let name = volume_name(claim);
    let folder = node.annotation(NODE_FOLDER).unwrap_or(DEFAULT_FOLDER).trim_end_matches('/');
    let term = match node.meta.labels.get(HOSTNAME) {
        Some(host) => json!({"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": [host]}]}),
        None => json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node.meta.name]}]}),
    };
    json!({
        "metadata": {
            "name": name, "finalizers": [FINALIZER], "annotations": {PROVISIONED_BY: NAME, SELECTED_NODE: node.meta.name},
        },
        "spec": {
            "capacity": {"storage": claim.spec()["resources"]["requests"]["storage"]},
            "accessModes": claim.spec()["accessModes"],
            "claimRef": matching::reference(claim),
            "storageClassName": class.meta.name,
            "persistentVolumeReclaimPolicy": class.json["reclaimPolicy"].as_str().unwrap_or("Delete"),
            "hostPath": {"path": format!("{folder}/{name}"), "type": "DirectoryOrCreate"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        },
    })
}

/// Deletes a released volume, then its folder. The deletion comes first: it fails if a user has changed the policy meanwhile.
pub(super) fn delete(view: &View, volume: Object<'_>) -> Plan {
    if !volume.meta.deleting {
        return Plan::of([Intent::delete(volume.kind, volume.meta)]);
    }
    if !volume.meta.has_finalizer(FINALIZER) {
        return Plan::default();
    }
    let node = volume.annotation(SELECTED_NODE).and_then(|name| view.named(&NODE, name));
    let notice = node.filter(|node| node.annotation(NODE_FOLDER).is_some()).map(|node| Intent::Patch {
        target: Target::of(&NODE, "", &node.meta.name),
        at: None,
        patch: json!({"metadata": {"annotations": {(format!("{RELEASED}{}", volume.meta.name)): ""}}}),
    });
    let release = Intent::remove_finalizer(volume.kind, volume.meta, FINALIZER);
    Plan::of([Intent::InOrder(notice.into_iter().chain([release]).collect())])
}

/// Lets a deleted volume go whose folder stays: it is retained, or was not released by a claim.
pub(super) fn abandon(volume: Object<'_>) -> Option<Intent> {
    let is_reclaimed = volume.spec()["persistentVolumeReclaimPolicy"] == "Delete"
        && volume.annotation(PROVISIONED_BY) == Some(NAME)
        && !text(&volume.spec()["claimRef"], "uid").is_empty();
    let is_held = volume.meta.deleting && volume.meta.has_finalizer(FINALIZER);
    (is_held && !is_reclaimed).then(|| Intent::remove_finalizer(volume.kind, volume.meta, FINALIZER))
}
