//! Discovery with one document for each group and version.

use api_json::{Value, json};
use api_kinds::Kind;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::catalog::{self, Group, GroupVersion};
use crate::api::Api;

/// The document at `apis`, `apis/apps`, `apis/apps/v1` and the like.
pub(super) fn document(api: &Api, groups: &[Group], path: &str) -> Option<Value> {
    if path == "api" {
        return Some(core_versions(api));
    }

    let mut named = groups.iter().filter(|group| !group.name.is_empty());
    if path == "apis" {
        let groups: Value = named.map(group).collect();
        return Some(json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}));
    }
    if let Some(found) = named.find(|group| path.strip_prefix("apis/") == Some(&group.name)) {
        let mut document = group(found);
        document["kind"] = "APIGroup".into();
        document["apiVersion"] = "v1".into();
        return Some(document);
    }

    let (group, version) =
        catalog::versions(groups).find(|(group, version)| group.path(version) == path)?;
    Some(json!({
        "kind": "APIResourceList",
        "apiVersion": "v1",
        "groupVersion": group.api_version(version),
        "resources": resources(version),
    }))
}

/// The versions of the core group, and the address that this master advertises to all clients.
fn core_versions(api: &Api) -> Value {
    let status = api.store.status();
    let status = status.borrow();
    let addresses: Value = status
        .members
        .iter()
        .filter(|member| member.id == status.id)
        .map(|member| json!({"clientCIDR": "0.0.0.0/0", "serverAddress": member.api_address}))
        .collect();
    json!({"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": addresses})
}

fn group(group: &Group) -> Value {
    let version = |version: &GroupVersion| {
        let group_version = group.api_version(version);
        json!({"groupVersion": group_version, "version": version.name})
    };
    let versions: Value = group.versions.iter().map(version).collect();
    json!({"name": group.name, "preferredVersion": versions[0], "versions": versions})
}

fn resources(version: &GroupVersion) -> Vec<Value> {
    let mut resources = Vec::new();
    for kind in &version.kinds {
        let custom = version.custom.iter().find(|custom| custom.kind().is(kind));
        let stored = custom.map_or(kind.stored(), |custom| custom.resource().storage().kind());
        resources.push(resource(kind, stored));

        for subresource in kind.subresources {
            let mut entry = json!({
                "name": format!("{}/{}", kind.plural, subresource.name),
                "singularName": "",
                "namespaced": kind.namespaced(),
                "kind": subresource.kind,
                "verbs": subresource.verbs,
            });
            if let Some((group, version)) = subresource.group_version {
                entry["group"] = group.into();
                entry["version"] = version.into();
            }
            resources.push(entry);
        }
    }
    resources
}

/// The `APIResource` of a kind whose objects are stored as the kind `stored`.
fn resource(kind: &Kind, stored: &Kind) -> Value {
    let mut entry = json!({
        "name": kind.plural,
        "singularName": kind.singular,
        "namespaced": kind.namespaced(),
        "kind": kind.kind,
        "verbs": kind.verbs,
    });
    if !kind.short_names.is_empty() {
        entry["shortNames"] = json!(kind.short_names);
    }
    if !kind.categories.is_empty() {
        entry["categories"] = json!(kind.categories);
    }
    if kind.verbs.contains(&"watch") {
        entry["storageVersionHash"] = storage_version_hash(stored).into();
    }
    entry
}

fn storage_version_hash(stored: &Kind) -> String {
    let name = format!("{}/{}/{}", stored.group, stored.version, stored.kind);
    STANDARD.encode(&digest(&SHA256, name.as_bytes()).as_ref()[..8])
}
