//! PodTopologyLabels (KEP-4742): a pod gets the zone and the region of its node as labels, for the
//! downward API.

use api_json::Value;
use api_kinds::core::node::NODE;
use api_types::View;
use api_types::core::{Binding, Node, Pod};
use api_types::meta::PartialObjectMetadata;

use crate::review::{Plugin, Refusal, Review};

pub(crate) const PLUGIN: Plugin = Plugin { mutate, ..Plugin::new("PodTopologyLabels", &["Pod"]) };

/// The object is a pod, or a Binding, whose labels go to its pod.
fn mutate(review: &mut Review<'_>, object: &mut Value) -> Result<(), Refusal> {
    let name = match review.subresource {
        "binding" => Binding::of(object).target().name(),
        _ if review.creates() => Pod::of(object).spec().node_name(),
        _ => "",
    };
    if name.is_empty() {
        return Ok(());
    }
    let Some(node) = review.get::<Node>(&NODE, name) else { return Ok(()) };
    for key in ["topology.kubernetes.io/region", "topology.kubernetes.io/zone"] {
        if let Some(value) = node.metadata().labels().get(key) {
            PartialObjectMetadata::of_mut(object).metadata_mut().labels_mut().insert(key, value);
        }
    }
    Ok(())
}
