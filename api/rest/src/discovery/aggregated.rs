//! Aggregated discovery (KEP-3352): all groups with their resources in one document.

use api_json::{Value, json};
use api_kinds::Kind;

use super::catalog::{Group, GroupVersion};

pub(super) const MEDIA_TYPE: &str =
    "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// Whether an `Accept` header asks for this document.
pub(super) fn is_accepted(accept: &str) -> bool {
    accept.split(',').any(|clause| {
        let has = |parameter: &str| clause.split(';').any(|given| given.trim() == parameter);
        MEDIA_TYPE.split(';').skip(1).all(has)
    })
}

pub(super) fn document<'g>(groups: impl Iterator<Item = &'g Group>) -> Value {
    let items: Value = groups.map(group).collect();
    json!({
        "kind": "APIGroupDiscoveryList",
        "apiVersion": "apidiscovery.k8s.io/v2",
        "metadata": {},
        "items": items,
    })
}

fn group(group: &Group) -> Value {
    let metadata = if group.name.is_empty() { json!({}) } else { json!({"name": group.name}) };
    json!({"metadata": metadata, "versions": group.versions.iter().map(version).collect::<Value>()})
}

fn version(version: &GroupVersion) -> Value {
    if let Some(fetched) = &version.fetched {
        return fetched.clone();
    }
    let resources: Value = version.kinds.iter().map(|kind| resource(kind)).collect();
    json!({"version": version.name, "freshness": "Current", "resources": resources})
}

fn resource(kind: &Kind) -> Value {
    let mut found = json!({
        "resource": kind.plural,
        "singularResource": kind.singular,
        "verbs": kind.verbs,
        "responseKind": {"group": kind.group, "version": kind.version, "kind": kind.kind},
        "scope": if kind.namespaced() { "Namespaced" } else { "Cluster" },
    });
    if !kind.short_names.is_empty() {
        found["shortNames"] = json!(kind.short_names);
    }
    if !kind.categories.is_empty() {
        found["categories"] = json!(kind.categories);
    }

    let subresources: Vec<Value> = kind
        .subresources
        .iter()
        .map(|sub| {
            let (group, version) = sub.group_version.unwrap_or((kind.group, kind.version));
            json!({
                "subresource": sub.name,
                "verbs": sub.verbs,
                "responseKind": {"group": group, "version": version, "kind": sub.kind},
            })
        })
        .collect();
    if !subresources.is_empty() {
        found["subresources"] = subresources.into();
    }
    found
}
