//! PersistentVolumeClaim.

use api_json::Value;
use api_types::core::{
    ClaimResourceStatus, PersistentVolumeClaim as Claim, PersistentVolumeClaimPhase as Phase,
    PersistentVolumeClaimSpec as Spec, PersistentVolumeClaimStatus as Status, PersistentVolumeMode,
    TypedLocalObjectReference as Source, TypedObjectReference as Reference, VolumeHealthStatus,
    VolumeResourceRequirements as Resources,
};
use api_types::{Enum, View, typed};

use super::{STORAGE, access_modes, health, non_negative_size, short_modes};
use crate::defaults::Defaults;
use crate::equality::same;
use crate::findings::{Findings, IMMUTABLE};
use crate::kind::{age, column, keep_all_but_status, keep_status, status, wide};
use crate::path::Path;
use crate::quantity::canonicalize_list;
use crate::validation::{Cursor, findings_at};
use crate::warnings::Warnings;
use crate::{Causes, Cell, FeatureGates, Gate, Kind, Strategy, names, selector};

pub static PERSISTENT_VOLUME_CLAIM: Kind = Kind {
    kind: "PersistentVolumeClaim",
    plural: "persistentvolumeclaims",
    singular: "persistentvolumeclaim",
    short_names: &["pvc"],
    schema: "io.k8s.api.core.v1.PersistentVolumeClaim",
    subresources: &[status("PersistentVolumeClaim")],
    strategy: Strategy {
        default: set_defaults,
        drop_disabled,
        select_causes: |all, _, old| {
            // Kubernetes skips the check of `apiGroup` if the stored claim has a group in its
            // source.
            let old = old.map_or(Claim::absent(), Claim::of).spec();
            let had_group = !old.data_source().api_group().is_empty()
                || !old.data_source_ref().api_group().is_empty();
            all.iter()
                .filter(|cause| !had_group || !cause.field.ends_with(".apiGroup"))
                .cloned()
                .collect()
        },
        prepare_create: |object| {
            let claim = Claim::of_mut(object);
            claim.set_status(typed!(Status { phase: Phase::Pending }));
            normalize_data_sources(claim, Spec::absent());
        },
        prepare_update: |new, old| {
            keep_status(new, old);
            normalize_data_sources(Claim::of_mut(new), Claim::of(old).spec());
        },
        prepare_status: keep_all_but_status,
        validate: |claim| findings_at(claim, Claim::SPEC, validate_claim_spec),
        validate_update,
        validate_status: |new, _| findings_at(new, Claim::STATUS, validate_status),
        warnings: |claim, _| {
            let mut warnings = Warnings::default();
            let replaced = "deprecated since v1.8; use \"storageClassName\" attribute instead";
            let metadata = Cursor::top(claim, Claim::METADATA);
            warnings.annotations(metadata, &[(OLD_CLASS, replaced)]);
            warn_of_claim_spec(Cursor::top(claim, Claim::SPEC), &mut warnings);
            warnings.done()
        },
        ..Strategy::PLAIN
    },
    columns: &[
        column("Status"),
        column("Volume"),
        column("Capacity"),
        column("Access Modes"),
        column("StorageClass"),
        column("VolumeAttributesClass"),
        column("Age"),
        wide("VolumeMode"),
    ],
    cells,
    returns_deleted: true,
    ..Kind::BASE
};

const OLD_CLASS: &str = "volume.beta.kubernetes.io/storage-class";

/// Warnings about the spec of a claim, or of a template of one.
pub(crate) fn warn_of_claim_spec(spec: Cursor<'_, Spec>, warnings: &mut Warnings) {
    let resources = spec.field(Spec::RESOURCES);
    for list in [resources.field(Resources::REQUESTS), resources.field(Resources::LIMITS)] {
        warnings.fractions(list, &[STORAGE]);
    }
}

/// Fills in what a claim, or a template of one, leaves out.
pub(crate) fn set_defaults(object: &mut Value) {
    let claim = Claim::of_mut(object);
    if let Some(spec) = claim.get_mut(Claim::SPEC) {
        default_claim_spec(spec);
    }

    let status = claim.status_mut();
    status.default_text(Status::PHASE, Phase::Pending);
    for name in [Status::CAPACITY, Status::ALLOCATED_RESOURCES] {
        if let Some(list) = status.get_mut(name) {
            canonicalize_list(list.json_mut());
        }
    }
}

/// Fills in what a claim's spec leaves out.
pub(crate) fn default_claim_spec(spec: &mut Spec) {
    spec.set_default(Spec::VOLUME_MODE, PersistentVolumeMode::Filesystem);
    for name in [Resources::LIMITS, Resources::REQUESTS] {
        if let Some(list) =
            spec.get_mut(Spec::RESOURCES).and_then(|resources| resources.get_mut(name))
        {
            canonicalize_list(list.json_mut());
        }
    }
}

fn drop_disabled(new: &mut Value, old: Option<&Value>, gates: &FeatureGates) {
    let claim = Claim::of_mut(new);
    let old = old.map_or(Claim::absent(), Claim::of);
    let crosses_namespaces = !claim.spec().data_source_ref().namespace().is_empty();
    if crosses_namespaces
        && !gates.enabled(Gate::CrossNamespaceVolumeDataSource)
        && !old.spec().has(Spec::DATA_SOURCE_REF)
    {
        claim.spec_mut().remove(Spec::DATA_SOURCE_REF);
    }
    if !gates.enabled(Gate::CSIVolumeHealth) && !old.status().has(Status::HEALTH_STATUS) {
        claim.status_mut().remove(Status::HEALTH_STATUS);
    }
}

/// Makes `dataSource` and `dataSourceRef` agree. Alone, the older `dataSource` accepts only claims
/// and snapshots; any other kind is dropped.
fn normalize_data_sources(claim: &mut Claim, old: &Spec) {
    let Some(spec) = claim.get_mut(Claim::SPEC) else { return };
    let source = (spec.data_source().kind(), spec.data_source().api_group());
    let is_known = matches!(
        source,
        ("PersistentVolumeClaim", "") | ("VolumeSnapshot", "snapshot.storage.k8s.io")
    );
    if !is_known
        && !spec.has(Spec::DATA_SOURCE_REF)
        && !old.has(Spec::DATA_SOURCE)
        && !old.has(Spec::DATA_SOURCE_REF)
    {
        spec.remove(Spec::DATA_SOURCE);
    }

    if let Some(local) = spec.data_source().present().cloned() {
        spec.set_default(Spec::DATA_SOURCE_REF.untyped(), local.into_json());
    } else if spec.has(Spec::DATA_SOURCE_REF) && spec.data_source_ref().namespace().is_empty() {
        let local = without_namespace(spec.data_source_ref());
        spec.set_data_source(local);
    }
}

fn without_namespace(reference: &Reference) -> Source {
    let mut local = reference.clone();
    local.remove(Reference::NAMESPACE);
    Source::from_json(local.into_json())
}

/// Findings about a claim's spec.
pub(crate) fn validate_claim_spec(spec: Cursor<'_, Spec>, findings: &mut Findings) {
    access_modes(spec.field(Spec::ACCESS_MODES), "at least 1 access mode is required", findings);
    selector::validate_label_selector(spec.field(Spec::SELECTOR), findings);

    let resources = spec.field(Spec::RESOURCES);
    let wanted = resources.requests().at(STORAGE);
    let at = resources.at.key(STORAGE);
    match wanted.quantity() {
        None => findings.required(at, ""),
        Some(size) if !size.sign().is_gt() => {
            findings.invalid(at, wanted.json(), "must be greater than zero")
        }
        Some(_) => {}
    }

    spec.field(Spec::STORAGE_CLASS_NAME).optional_name(names::dns1123_subdomain, findings);
    spec.field(Spec::VOLUME_ATTRIBUTES_CLASS_NAME)
        .optional_name(names::dns1123_subdomain, findings);
    spec.field(Spec::VOLUME_MODE).known(findings);
    validate_data_sources(spec, findings);
}

fn validate_data_sources(spec: Cursor<'_, Spec>, findings: &mut Findings) {
    let local = spec.find(Spec::DATA_SOURCE);
    let reference = spec.find(Spec::DATA_SOURCE_REF).map(|reference| reference.cast());
    for source in local.into_iter().chain(reference) {
        validate_data_source(source, findings);
    }
    spec.field(Spec::DATA_SOURCE_REF)
        .field(Reference::NAMESPACE)
        .optional_name(names::dns1123_label, findings);

    let Some(local) = local else { return };
    let message = if !spec.data_source_ref().namespace().is_empty() {
        "may not be specified when dataSourceRef.namespace is specified"
    } else if reference.is_some() && *local != without_namespace(spec.data_source_ref()) {
        "must match dataSourceRef"
    } else {
        return;
    };
    findings.invalid(spec.at, local.at.to_string().as_str(), message);
}

fn validate_data_source(source: Cursor<'_, Source>, findings: &mut Findings) {
    source.field(Source::NAME).require("", findings);
    source.field(Source::KIND).require("", findings);
    source.field(Source::API_GROUP).optional_name(names::dns1123_subdomain, findings);
    if source.api_group().is_empty() && source.kind() != "PersistentVolumeClaim" {
        let message = "must be 'PersistentVolumeClaim' when referencing the default apiGroup";
        findings.invalid(source.at, source.kind(), message);
    }
}

/// The spec is immutable, except that a bound claim may change its size and its attributes class.
fn validate_update(new: &Value, old: &Value) -> Causes {
    findings_at(new, Claim::SPEC, |spec, findings| {
        let new = Claim::of(new);
        let old = Claim::of(old);
        let class = new.metadata().annotations().at(OLD_CLASS);
        if !moves_class_to_field(new, old) && class != old.metadata().annotations().at(OLD_CLASS) {
            findings.invalid(Path::root("metadata.annotations").field(OLD_CLASS), class, IMMUTABLE);
        }

        // A stored claim may have only one of `dataSource` and `dataSourceRef`.
        let mut before = old.clone();
        normalize_data_sources(&mut before, old.spec());
        if !same(without_allowed_changes(new, old).json(), before.spec().json()) {
            let message = "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims";
            findings.forbidden(spec.at, message);
        }

        let size = |claim: &Claim| {
            claim.spec().resources().requests().at(STORAGE).quantity().unwrap_or_default()
        };
        let capacity = old.status().capacity().at(STORAGE).quantity().unwrap_or_default();
        if size(new) < size(old) && size(new) <= capacity {
            let at = Path::root("spec.resources.requests.storage");
            findings.forbidden(at, "field can not be less than status.capacity");
        }

        spec.shown_at(Path::OBJECT).immutable(Spec::VOLUME_MODE, old.spec(), findings);
        let attributes = spec.field(Spec::VOLUME_ATTRIBUTES_CLASS_NAME);
        if attributes.is_blank()
            && attributes.value != old.spec().json_at(Spec::VOLUME_ATTRIBUTES_CLASS_NAME)
            && old.status().has(Status::CURRENT_VOLUME_ATTRIBUTES_CLASS_NAME)
        {
            let to = if attributes.is_set() { "empty string" } else { "nil" };
            let message = format!(
                "update to {to} is forbidden when status.currentVolumeAttributesClassName is not nil"
            );
            findings.forbidden(attributes.at, &message);
        }
    })
}

/// Whether an update moves the class from the annotation to the field. The annotation may then be
/// removed.
fn moves_class_to_field(new: &Claim, old: &Claim) -> bool {
    old.metadata().annotations().get(OLD_CLASS).is_some_and(|class| {
        !old.spec().has(Spec::STORAGE_CLASS_NAME)
            && new.spec().text(Spec::STORAGE_CLASS_NAME) == Some(class)
            && new.metadata().annotations().get(OLD_CLASS).is_none_or(|kept| kept == class)
    })
}

fn validate_status(status: Cursor<'_, Status>, findings: &mut Findings) {
    for (_, size) in status.field(Status::CAPACITY).entries() {
        non_negative_size(size, findings);
    }
    health::validate(
        status.field(Status::HEALTH_STATUS).field(VolumeHealthStatus::HEALTH_CONDITIONS),
        findings,
    );

    let resizes = status.field(Status::ALLOCATED_RESOURCE_STATUSES);
    for (name, state) in resizes.iter() {
        validate_resource_key(name, resizes.at, findings);
        if state.is_none() {
            findings.unsupported(resizes.at, name, ClaimResourceStatus::NAMES);
        }
    }

    let allocated = status.field(Status::ALLOCATED_RESOURCES);
    for (name, size) in allocated.entries() {
        if validate_resource_key(name, allocated.at, findings) {
            non_negative_size(size, findings);
        }
    }
}

/// The name of a claim's resource must be `storage`, or outside `kubernetes.io`. Returns whether it
/// is valid.
fn validate_resource_key(name: &str, at: Path<'_>, findings: &mut Findings) -> bool {
    let messages = names::qualified_name(name);
    if !messages.is_empty() {
        findings.names(at, name, messages);
        return false;
    }
    let is_valid = name == STORAGE || (name.contains('/') && !name.contains("kubernetes.io/"));
    if !is_valid {
        findings.unsupported(at, name, &[STORAGE]);
    }
    is_valid
}

/// The new spec, with the old values of the fields that may change.
fn without_allowed_changes(new: &Claim, old: &Claim) -> Spec {
    let mut spec = new.spec().clone();
    let before = old.spec();
    if before.volume_name().is_empty() {
        spec.copy_from(before, Spec::VOLUME_NAME);
    }

    let annotated = old.metadata().annotations().get(OLD_CLASS);
    if !before.has(Spec::STORAGE_CLASS_NAME)
        && annotated.is_none_or(|class| class == spec.storage_class_name())
    {
        spec.copy_from(before, Spec::STORAGE_CLASS_NAME);
    }

    if new.status().phase() == Some(Phase::Bound) {
        spec.copy_from(before, Spec::VOLUME_ATTRIBUTES_CLASS_NAME);
        if let Some(requests) =
            spec.get_mut(Spec::RESOURCES).and_then(|all| all.get_mut(Resources::REQUESTS))
        {
            match before.resources().requests().get(STORAGE) {
                Some(size) => requests.insert(STORAGE, size),
                None => drop(requests.remove(STORAGE)),
            }
        }
    }
    spec
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let claim = Claim::of(object);
    let spec = claim.spec();
    let status = claim.status();
    let is_deleted = claim.metadata().deletion_timestamp().is_present();
    let phase =
        if is_deleted { "Terminating" } else { status.text(Status::PHASE).unwrap_or_default() };
    let bound = !spec.volume_name().is_empty();
    let capacity = status.capacity().at(STORAGE).quantity().unwrap_or_default().to_string();
    let class = match claim.metadata().annotations().at(OLD_CLASS) {
        "" => spec.storage_class_name(),
        class => class,
    };
    vec![
        phase.into(),
        spec.volume_name().into(),
        if bound { capacity } else { String::new() }.into(),
        if bound { short_modes(status.access_modes()) } else { String::new() }.into(),
        class.into(),
        spec.text(Spec::VOLUME_ATTRIBUTES_CLASS_NAME).unwrap_or("<unset>").into(),
        age(object, now_us),
        spec.text(Spec::VOLUME_MODE).unwrap_or("<unset>").into(),
    ]
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    fn claim() -> Value {
        let mut claim = json!({"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
        set_defaults(&mut claim);
        claim
    }

    #[test]
    fn claims_are_judged_as_kubernetes_judges_them() {
        let check = |change: fn(&mut Value), expected: &[&str]| {
            let mut object = claim();
            change(&mut object["spec"]);
            let found: Vec<String> = (PERSISTENT_VOLUME_CLAIM.strategy.validate)(&object)
                .iter()
                .map(ToString::to_string)
                .collect();
            assert_eq!(found, expected);
        };
        check(|_| {}, &[]);
        check(
            |s| s["accessModes"] = json!([]),
            &["spec.accessModes: Required value: at least 1 access mode is required"],
        );
        check(|s| s["resources"] = json!({}), &["spec.resources[storage]: Required value"]);
        check(
            |s| s["accessModes"] = json!(["Often"]),
            &[
                "spec.accessModes: Unsupported value: \"Often\": supported values: \"ReadOnlyMany\", \"ReadWriteMany\", \"ReadWriteOnce\", \"ReadWriteOncePod\"",
            ],
        );
    }

    #[test]
    fn a_bound_claim_may_grow() {
        let check = |phase: &str, size: &str, expected: usize| {
            let mut old = claim();
            old["status"] = json!({"phase": phase, "capacity": {"storage": "1Gi"}});
            let mut new = old.clone();
            new["spec"]["resources"]["requests"]["storage"] = json!(size);
            assert_eq!(validate_update(&new, &old).len(), expected, "{phase} {size}");
        };
        check("Bound", "2Gi", 0);
        check("Bound", "512Mi", 1);
        check("Pending", "2Gi", 1);
    }
}
