//! PreBind of VolumeBinding: points a volume at its claim, or tells the provisioner the node, and waits until the claim is bound.

use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_kinds::path::{has, text};
use planted_bugs::planted;

use crate::cache::{Objects, Resource, key_of};
use crate::framework::{Request, Reservation, Step};
use crate::model::{Node, NodeSelector};

const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// Whether the volume controller has completed the claim's binding.
pub fn is_bound(claim: &Value) -> bool {
    !text(&claim["spec"], "volumeName").is_empty()
        && has(&claim["metadata"]["annotations"], "pv.kubernetes.io/bind-completed")
}

/// The node for which a volume is being provisioned.
pub fn selected_node(claim: &Value) -> Option<&str> {
    claim["metadata"]["annotations"][SELECTED_NODE].as_str()
}

pub fn is_reserved_for(volume: &Value, claim: &Value) -> bool {
    let (reference, metadata) = (&volume["spec"]["claimRef"], &claim["metadata"]);
    key_of(reference) == key_of(metadata) && (text(reference, "uid").is_empty() || reference["uid"] == metadata["uid"])
}

/// The nodes that can mount a volume.
pub fn reach(volume: &Value) -> NodeSelector {
    NodeSelector::of(&volume["spec"]["nodeAffinity"]["required"])
}

/// Reserves a volume for a claim; without one, the claim for a node.
pub fn reserve(claim: &Value, volume: Option<&Value>, node: &Arc<Node>, timeout: Duration) -> Reservation {
    let mut assumed = volume.unwrap_or(claim).clone();
    let resource = if volume.is_some() {
        assumed["spec"]["claimRef"] = reference_to(claim);
        Resource::Volume
    } else {
        assumed["metadata"]["annotations"][SELECTED_NODE] = node.name.clone().into();
        Resource::VolumeClaim
    };
    let volume = volume.map(|volume| key_of(&volume["metadata"]));
    let mut binding =
        ClaimBinding { claim: key_of(&claim["metadata"]), volume, node: node.clone(), was_selected: false };
    let pre_bind = Box::new(move |objects: &Objects, _| binding.next(objects));
    Reservation { plugin: "VolumeBinding", resource, assumed, timeout, pre_bind }
}

fn reference_to(claim: &Value) -> Value {
    let own = &claim["metadata"];
    json!({
        "kind": "PersistentVolumeClaim", "apiVersion": "v1",
        "namespace": own["namespace"], "name": own["name"], "uid": own["uid"], "resourceVersion": own["resourceVersion"],
    })
}

struct ClaimBinding {
    claim: String,
    volume: Option<String>,
    node: Arc<Node>,
    /// Whether the annotation was seen. A provisioner removes it to ask for another node.
    was_selected: bool,
}

impl ClaimBinding {
    fn next(&mut self, objects: &Objects) -> Step {
        let Some(claim) = objects.stored(Resource::VolumeClaim, &self.claim) else {
            return self.failed("it was deleted");
        };
        if is_bound(claim) {
            return match objects.volume_of(claim) {
                Some(volume) if reach(volume).matches(&self.node) => Step::Done,
                Some(_) => self.failed("the node affinity of its volume does not match the node"),
                None => Step::Wait,
            };
        }
        match self.volume.as_ref().map(|name| objects.stored(Resource::Volume, name)) {
            None => self.provision(claim),
            Some(Some(volume)) if is_reserved_for(volume, claim) => Step::Wait,
            Some(Some(volume)) if !has(&volume["spec"], "claimRef") || planted!(VolumeBoundTwice) => {
                let annotations = json!({"pv.kubernetes.io/bound-by-controller": "yes"});
                let patch =
                    json!({"metadata": {"annotations": annotations}, "spec": {"claimRef": reference_to(claim)}});
                Step::Write(Request::patch(Resource::Volume, volume, "", patch))
            }
            Some(_) => self.failed("its volume is no longer available"),
        }
    }

    fn provision(&mut self, claim: &Value) -> Step {
        match selected_node(claim) {
            Some(node) if node == self.node.name => {
                self.was_selected = true;
                Step::Wait
            }
            None if !self.was_selected => {
                let patch = json!({"metadata": {"annotations": {SELECTED_NODE: self.node.name}}});
                Step::Write(Request::patch(Resource::VolumeClaim, claim, "", patch))
            }
            _ => self.failed("provisioning failed"),
        }
    }

    fn failed(&self, why: &str) -> Step {
        Step::Failed(format!("binding volumes: PVC {:?}: {why}", self.claim))
    }
}
