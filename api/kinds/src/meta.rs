//! Validation of `metadata`, the same for all kinds (`ValidateObjectMeta` and
//! `ValidateObjectMetaUpdate`).

use std::collections::BTreeSet;

use api_json::Value;
use api_types::meta::{ManagedFieldsEntry, ObjectMeta, OwnerReference, PartialObjectMetadata};
use api_types::{ListOf, MapOf, View};

use crate::findings::Findings;
use crate::validation::{Cursor, findings_of};
use crate::{Causes, Kind, names};

/// All annotations together, keys and values.
const ANNOTATIONS_BYTES_MAX: usize = 256 * 1024;
/// The length of a field manager's name.
const MANAGER_BYTES_MAX: usize = 128;
const SUBRESOURCE_BYTES_MAX: usize = 256;

/// The groups in which Kubernetes accepts finalizers without a domain.
const GROUPS_WITH_ANY_FINALIZER: [&str; 6] = [
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "apiregistration.k8s.io",
    "coordination.k8s.io",
    "node.k8s.io",
    "policy",
];

/// Removes owner references that equal an earlier one. Returns a warning if there were any.
pub fn deduplicate_owners(object: &mut Value, is_after_admission: bool) -> Option<String> {
    let metadata =
        PartialObjectMetadata::of_mut(object).get_mut(PartialObjectMetadata::METADATA)?;
    let owners =
        metadata.get_mut(ObjectMeta::OWNER_REFERENCES).filter(|owners| owners.len() > 1)?;

    let mut seen = BTreeSet::new();
    let mut duplicates = Vec::new();
    owners.retain(|owner| {
        let texts =
            [owner.uid(), owner.api_version(), owner.kind(), owner.name()].map(str::to_owned);
        let is_first = seen.insert((texts, owner.controller(), owner.block_owner_deletion()));
        if !is_first {
            duplicates.push(owner.uid().to_owned());
        }
        is_first
    });
    if duplicates.is_empty() {
        return None;
    }

    let when = if is_after_admission { " after mutating admission happens" } else { "" };
    Some(format!(
        ".metadata.ownerReferences contains duplicate entries{when}; API server dedups owner references in 1.20+, and may reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: {}",
        duplicates.join(", ")
    ))
}

/// Findings about the metadata of an object. The name has already been generated, and must follow
/// the kind's rule.
pub fn validate(kind: &Kind, object: &Value) -> Causes {
    findings_of::<PartialObjectMetadata>(object, |object, findings| {
        let metadata = object.field(PartialObjectMetadata::METADATA);
        let prefix = metadata.field(ObjectMeta::GENERATE_NAME);
        if !prefix.is_blank() {
            findings.names(
                prefix.at,
                prefix.text(),
                (kind.name_rule)(&names::mask_trailing_dash(prefix.text())),
            );
        }
        let name = metadata.field(ObjectMeta::NAME);
        if name.require("name or generateName is required", findings) {
            name.name(kind.name_rule, findings);
        }

        let namespace = metadata.field(ObjectMeta::NAMESPACE);
        if kind.namespaced() {
            namespace.required_name(names::dns1123_label, findings);
        } else if !namespace.is_blank() {
            namespace.forbid("not allowed on this type", findings);
        }

        metadata.field(ObjectMeta::GENERATION).non_negative(findings);
        validate_labels(metadata.field(ObjectMeta::LABELS), findings);
        validate_annotations(metadata.field(ObjectMeta::ANNOTATIONS), findings);
        validate_owners(metadata.field(ObjectMeta::OWNER_REFERENCES), findings);
        validate_finalizers(kind, metadata.field(ObjectMeta::FINALIZERS), findings);
        for entry in metadata.field(ObjectMeta::MANAGED_FIELDS).items() {
            validate_managed_fields(entry, findings);
        }
    })
}

/// Further findings about the metadata of an update, beyond those of [`validate`].
pub fn validate_update(new: &Value, old: &Value) -> Causes {
    findings_of::<PartialObjectMetadata>(new, |object, findings| {
        let new = object.field(PartialObjectMetadata::METADATA);
        let old = PartialObjectMetadata::of(old).metadata();
        if old.deletion_timestamp().is_present() {
            forbid_new_finalizers(new.field(ObjectMeta::FINALIZERS), old.finalizers(), findings);
        }
        let generation = new.field(ObjectMeta::GENERATION);
        if generation.integer() < old.generation().unwrap_or(0) {
            generation.invalid("must not be decremented", findings);
        }

        for field in [ObjectMeta::NAME, ObjectMeta::NAMESPACE, ObjectMeta::UID] {
            new.immutable(field, old, findings);
        }
        new.immutable(ObjectMeta::CREATION_TIMESTAMP, old, findings);
        new.immutable_unshown(ObjectMeta::DELETION_TIMESTAMP, old, findings);
        new.immutable_unshown(ObjectMeta::DELETION_GRACE_PERIOD_SECONDS, old, findings);
    })
}

/// Whether one of an object's owners is its controller.
pub(crate) fn has_controller(object: &Value) -> bool {
    let owners = PartialObjectMetadata::of(object).metadata().owner_references();
    owners.iter().any(|owner| owner.controller() == Some(true))
}

/// For kinds whose name follows from their spec. As in Kubernetes, the rule is applied to a
/// `generateName` too.
pub(crate) fn require_name(object: &Value, wanted: &str, message: &str, findings: &mut Findings) {
    let metadata = Cursor::top(object, PartialObjectMetadata::METADATA);
    for name in [ObjectMeta::GENERATE_NAME, ObjectMeta::NAME].map(|name| metadata.field(name)) {
        if !name.is_blank() && name.text() != wanted {
            name.invalid(message, findings);
        }
    }
}

/// Findings about labels, or a selector that is a map of them.
pub(crate) fn validate_labels(labels: Cursor<'_, MapOf<String>>, findings: &mut Findings) {
    for (key, value) in labels.iter() {
        findings.names(labels.at, key, names::qualified_name(key));
        findings.names(labels.at, value, names::label_value(value));
    }
}

pub(crate) fn validate_annotations(
    annotations: Cursor<'_, MapOf<String>>,
    findings: &mut Findings,
) {
    let mut bytes = 0;
    for (key, value) in annotations.iter() {
        findings.names(annotations.at, key, names::qualified_name(&key.to_lowercase()));
        bytes += key.len() + value.len();
    }
    if bytes > ANNOTATIONS_BYTES_MAX {
        findings.too_long(annotations.at, ANNOTATIONS_BYTES_MAX);
    }
}

fn validate_owners(owners: Cursor<'_, ListOf<OwnerReference>>, findings: &mut Findings) {
    let mut controller: Option<String> = None;
    for owner in owners.items() {
        let api_version = owner.field(OwnerReference::API_VERSION);
        let text = api_version.text();
        if api_version.require("", findings)
            && (text.ends_with('/') || text.matches('/').count() > 1)
        {
            api_version.invalid("must be <group>/<version> or <version>", findings);
        }
        for field in [OwnerReference::KIND, OwnerReference::NAME, OwnerReference::UID] {
            owner.field(field).require("", findings);
        }
        if text == "v1" && owner.kind() == "Event" {
            owner.invalid("/v1, Kind=Event is disallowed from being an owner", findings);
        }

        if owner.controller() != Some(true) {
            continue;
        }
        let name = format!("{}/{}", owner.kind(), owner.name());
        match &controller {
            Some(first) => {
                let message = format!(
                    "Only one reference can have Controller set to true. Found \"true\" in references for {first} and {name}"
                );
                owners.invalid(&message, findings);
            }
            None => controller = Some(name),
        }
    }
}

fn validate_finalizers(kind: &Kind, all: Cursor<'_, ListOf<String>>, findings: &mut Findings) {
    let is_core_event = kind.group.is_empty() && kind.kind == "Event";
    let takes_any_name =
        kind.is_custom() || is_core_event || GROUPS_WITH_ANY_FINALIZER.contains(&kind.group);
    for finalizer in all.items() {
        finalizer.shown_at(all.at).name(names::qualified_name, findings);
        if !takes_any_name && !is_standard_finalizer(finalizer.text()) {
            finalizer.invalid(NO_STANDARD_FINALIZER, findings);
        }
    }
    if all.contains("orphan") && all.contains("foregroundDeletion") {
        all.invalid("finalizer orphan and foregroundDeletion cannot be both set", findings);
    }
}

pub(crate) const NO_STANDARD_FINALIZER: &str =
    "name is neither a standard finalizer name nor is it fully qualified";

/// Whether a finalizer is Kubernetes' own, or is qualified by a domain.
pub(crate) fn is_standard_finalizer(finalizer: &str) -> bool {
    finalizer.contains('/') || ["kubernetes", "orphan", "foregroundDeletion"].contains(&finalizer)
}

/// An object that is being deleted may only lose finalizers.
fn forbid_new_finalizers(
    new: Cursor<'_, ListOf<String>>,
    old: &ListOf<String>,
    findings: &mut Findings,
) {
    let known: BTreeSet<&str> = old.iter().collect();
    let mut added: Vec<&str> = new.iter().filter(|finalizer| !known.contains(finalizer)).collect();
    if !added.is_empty() {
        added.sort_unstable();
        let list: Vec<String> = added.iter().map(|f| format!("{f:?}")).collect();
        let message = format!(
            "no new finalizers can be added if the object is being deleted, found new finalizers []string{{{}}}",
            list.join(", ")
        );
        new.forbid(&message, findings);
    }
}

fn validate_managed_fields(entry: Cursor<'_, ManagedFieldsEntry>, findings: &mut Findings) {
    let operation = entry.field(ManagedFieldsEntry::OPERATION);
    if operation.require("must not be empty", findings) {
        operation.known(findings);
    }
    let fields_type = entry.field(ManagedFieldsEntry::FIELDS_TYPE);
    if !matches!(fields_type.text(), "" | "FieldsV1") {
        fields_type.invalid("must be `FieldsV1`", findings);
    }
    entry.field(ManagedFieldsEntry::MANAGER).max_bytes(MANAGER_BYTES_MAX, findings);
    entry.field(ManagedFieldsEntry::SUBRESOURCE).max_bytes(SUBRESOURCE_BYTES_MAX, findings);
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;
    use crate::core::config_map::CONFIG_MAP;
    use crate::core::node::NODE;

    fn words(causes: &Causes) -> Vec<String> {
        causes.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn new_metadata_is_judged_as_kubernetes_judges_it() {
        let check = |metadata: Value, expected: &[&str]| {
            let found = words(&validate(&CONFIG_MAP, &json!({"metadata": metadata})));
            assert_eq!(found, expected, "{metadata}");
        };
        check(json!({"name": "a", "namespace": "default"}), &[]);
        check(
            json!({}),
            &[
                "metadata.name: Required value: name or generateName is required",
                "metadata.namespace: Required value",
            ],
        );
        check(
            json!({"name": "a", "namespace": "a.b"}),
            &["metadata.namespace: Invalid value: \"a.b\": must not contain dots"],
        );
        check(
            json!({"name": "a", "namespace": "d", "labels": {"k": "a b"}}),
            &[
                "metadata.labels: Invalid value: \"a b\": a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')",
            ],
        );
        check(json!({"name": "a", "generateName": "a-", "namespace": "d"}), &[]);
        check(
            json!({"name": "a", "namespace": "d", "annotations": {"k": "x".repeat(256 * 1024)}}),
            &["metadata.annotations: Too long: may not be more than 262144 bytes"],
        );
        let owner = |name: &str| json!({"apiVersion": "apps/v1", "kind": "K", "name": name, "uid": "u", "controller": true});
        check(json!({"name": "a", "namespace": "d", "ownerReferences": [owner("x")]}), &[]);
        check(
            json!({"name": "a", "namespace": "d", "ownerReferences": [{"apiVersion": "a/b/c", "kind": "K", "name": "n", "uid": "u"}]}),
            &[
                "metadata.ownerReferences[0].apiVersion: Invalid value: \"a/b/c\": must be <group>/<version> or <version>",
            ],
        );
        let two = validate(
            &CONFIG_MAP,
            &json!({"metadata": {"name": "a", "namespace": "d", "ownerReferences": [owner("x"), owner("y")]}}),
        );
        assert!(two[0].message.ends_with(
            "Only one reference can have Controller set to true. Found \"true\" in references for K/x and K/y"
        ));
        let node = validate(&NODE, &json!({"metadata": {"name": "a", "namespace": "d"}}));
        assert_eq!(words(&node), ["metadata.namespace: Forbidden: not allowed on this type"]);
    }

    #[test]
    fn updates_of_metadata_keep_what_identifies_an_object() {
        let check = |new: Value, old: Value, expected: &[&str]| {
            let found =
                words(&validate_update(&json!({"metadata": new}), &json!({"metadata": old})));
            assert_eq!(found, expected, "{new}");
        };
        let old = json!({"name": "a", "uid": "1", "generation": 2});
        check(old.clone(), old.clone(), &[]);
        check(
            json!({"name": "b", "uid": "1", "generation": 1}),
            old,
            &[
                "metadata.generation: Invalid value: 1: must not be decremented",
                "metadata.name: Invalid value: \"b\": field is immutable",
            ],
        );
        let dying = json!({"name": "a", "deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": ["x.io/a"]});
        let mut more = dying.clone();
        more["finalizers"] = json!(["x.io/a", "x.io/b"]);
        check(
            more,
            dying,
            &[
                "metadata.finalizers: Forbidden: no new finalizers can be added if the object is being deleted, found new finalizers []string{\"x.io/b\"}",
            ],
        );
    }
}
