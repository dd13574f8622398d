//! `status.allocation` of a ResourceClaim.

use api_json::{Value, json};
use api_kinds::path::{is_true, items, text};

use super::allocator::Choice;
use super::demand::Demand;
use crate::model::Node;

/// The devices of a claim.
pub fn results(claim: &Value) -> &[Value] {
    items(&claim["status"]["allocation"]["devices"], "results")
}

/// The claim with the chosen devices.
pub(super) fn allocated(demand: &Demand, choices: &[&Choice<'_>], node: &Node) -> Value {
    let mut claim = demand.claim.clone();
    let results: Value = choices.iter().map(|choice| result(&claim, choice)).collect();
    let mut allocation = json!({"devices": {"results": results, "config": config(&claim, choices)}});
    if let Some(term) = node_term(choices, node) {
        allocation["nodeSelector"] = json!({"nodeSelectorTerms": [term]});
    }
    claim["status"]["allocation"] = allocation;
    claim
}

fn result(claim: &Value, Choice { request, device, consumed, .. }: &Choice<'_>) -> Value {
    let mut result =
        json!({"request": request.name, "driver": device.driver, "pool": device.pool, "device": device.json["name"]});
    let of_request = ["adminAccess", "tolerations"].map(|field| (field, &request.json[field]));
    let of_device = ["bindingConditions", "bindingFailureConditions"].map(|field| (field, &device.json[field]));
    for (field, value) in of_request.into_iter().chain(of_device).filter(|(_, value)| !value.is_null()) {
        result[field] = value.clone();
    }
    if device.is_shareable() {
        result["shareID"] = uuid_of(&format!("{} {result}", claim["metadata"])).into();
        result["consumedCapacity"] = consumed.iter().map(|(name, amount)| (*name, amount.to_string())).collect();
    }
    result
}

fn uuid_of(text: &str) -> String {
    let hex = format!("{:032x}", xxhash_rust::xxh3::xxh3_128(text.as_bytes()));
    format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..])
}

/// The configuration of the classes, then the claim's own for the requests that were chosen.
fn config(claim: &Value, choices: &[&Choice<'_>]) -> Vec<Value> {
    let mut requests: Vec<_> = choices.iter().map(|choice| choice.request).collect();
    requests.dedup_by(|a, b| a.name == b.name);
    let of_classes = requests.iter().flat_map(|request| {
        let entries = items(&request.class["spec"], "config").iter();
        entries.map(|entry| json!({"source": "FromClass", "requests": [request.name], "opaque": entry["opaque"]}))
    });
    let own = items(&claim["spec"]["devices"], "config")
        .iter()
        .filter(|entry| requests.iter().any(|one| one.is_named_by(entry)));
    let own = own
        .map(|entry| json!({"source": "FromClaim", "requests": items(entry, "requests"), "opaque": entry["opaque"]}));
    of_classes.chain(own).collect()
}

/// The nodes that reach all devices; `None` for every node.
fn node_term(choices: &[&Choice<'_>], node: &Node) -> Option<Value> {
    let devices = || choices.iter().map(|choice| choice.device);
    if devices().any(|device| !text(device.access, "nodeName").is_empty() || is_true(device.json, "bindsToNode")) {
        return Some(json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node.name]}]}));
    }
    let mut terms: Vec<_> =
        devices().flat_map(|device| items(&device.access["nodeSelector"], "nodeSelectorTerms")).collect();
    terms.dedup();
    let joined = |field| terms.iter().flat_map(|term| items(term, field)).cloned().collect::<Value>();
    (!terms.is_empty())
        .then(|| json!({"matchExpressions": joined("matchExpressions"), "matchFields": joined("matchFields")}))
}
