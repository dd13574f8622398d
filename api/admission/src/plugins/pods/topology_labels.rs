//! PodTopologyLabels (KEP-4742): a pod gets the zone and the region of its node as labels, for the downward API.

use api_json::Value;
use api_kinds::core::node::NODE;

use crate::review::{Plugin, Refusal, Review};

pub(crate) const PLUGIN: Plugin = Plugin { mutate, ..Plugin::new("PodTopologyLabels", &["Pod"]) };

/// The object is a pod, or a Binding, whose labels go to its pod.
fn mutate(review: &mut Review<'_>, object: &mut Value) -> Result<(), Refusal> {
    let name = match review.subresource {
        "binding" => &object["target"]["name"],
        _ if review.creates() => &object["spec"]["nodeName"],
        _ => return Ok(()),
    };
    let Some(node) = name.as_str().and_then(|name| review.get(&NODE, name)) else { return Ok(()) };
    for key in ["topology.kubernetes.io/region", "topology.kubernetes.io/zone"] {
        if let Some(value) = node["metadata"]["labels"].get(key) {
            object["metadata"]["labels"][key] = value.clone();
        }
    }
    Ok(())
}
