//! PersistentVolume.

use api_json::Value;
use api_types::core::{
    CSIPersistentVolumeSource, HostPathType, HostPathVolumeSource, LocalVolumeSource, NFSVolumeSource, NodeSelector,
    PersistentVolume, PersistentVolumeMode, PersistentVolumePhase as Phase,
    PersistentVolumeReclaimPolicy as ReclaimPolicy, PersistentVolumeSpec as Spec, PersistentVolumeStatus as Status,
    VolumeNodeAffinity,
};
use api_types::{Enum, Field, View, typed};

use super::{STORAGE, access_modes, short_modes};
use crate::defaults::Defaults;
use crate::equality::same;
use crate::findings::Findings;
use crate::kind::{age, column, keep_all_but_status, keep_status, status, wide};
use crate::path::Path;
use crate::quantity::canonicalize_list;
use crate::selector::validate_nodes;
use crate::validation::{Cursor, findings_at};
use crate::warnings::Warnings;
use crate::{Causes, Cell, Kind, Scope, Strategy, names};

/// PersistentVolume.
pub static PERSISTENT_VOLUME: Kind = Kind {
    kind: "PersistentVolume",
    plural: "persistentvolumes",
    singular: "persistentvolume",
    short_names: &["pv"],
    scope: Scope::Cluster,
    schema: "io.k8s.api.core.v1.PersistentVolume",
    subresources: &[status("PersistentVolume")],
    strategy: Strategy {
        default: set_defaults,
        prepare_create: |object| {
            let volume = PersistentVolume::of_mut(object);
            let now = volume.metadata().creation_timestamp();
            let status = typed!(Status { phase: Phase::Pending, last_phase_transition_time: now });
            volume.set_status(status);
        },
        prepare_update: keep_status,
        prepare_status: keep_all_but_status,
        validate,
        validate_update,
        warnings: |volume, _| warnings(volume),
        ..Strategy::PLAIN
    },
    columns: &[
        column("Capacity"),
        column("Access Modes"),
        column("Reclaim Policy"),
        column("Status"),
        column("Claim"),
        column("StorageClass"),
        column("VolumeAttributesClass"),
        column("Reason"),
        column("Age"),
        wide("VolumeMode"),
    ],
    cells,
    returns_deleted: true,
    ..Kind::BASE
};

/// Annotations that fields came in place of.
const DEPRECATED_ANNOTATIONS: &[(&str, &str)] = &[
    ("volume.beta.kubernetes.io/storage-class", "deprecated since v1.8; use \"storageClassName\" attribute instead"),
    ("volume.beta.kubernetes.io/mount-options", "deprecated since v1.31; use \"mountOptions\" attribute instead"),
];
/// Volume sources whose driver Kubernetes has removed, and what its warnings call them.
const DEPRECATED_SOURCES: &[(Field<Spec, Value>, &str, &str)] = &[
    (Spec::CEPHFS.untyped(), "cephfs", "deprecated in v1.28, non-functional in v1.31+"),
    (Spec::PHOTON_PERSISTENT_DISK.untyped(), "photonPersistentDisk", "deprecated in v1.11, non-functional in v1.16+"),
    (Spec::SCALE_IO.untyped(), "scaleIO", "deprecated in v1.16, non-functional in v1.22+"),
    (Spec::STORAGEOS.untyped(), "storageOS", "deprecated in v1.22, non-functional in v1.25+"),
    (Spec::GLUSTERFS.untyped(), "glusterfs", "deprecated in v1.25, non-functional in v1.26+"),
    (Spec::RBD.untyped(), "rbd", "deprecated in v1.28, non-functional in v1.31+"),
];
/// Fields of a spec that name what the volume is.
const SOURCES: &[Field<Spec, Value>] = &[
    Spec::HOST_PATH.untyped(),
    Spec::GCE_PERSISTENT_DISK.untyped(),
    Spec::AWS_ELASTIC_BLOCK_STORE.untyped(),
    Spec::GLUSTERFS.untyped(),
    Spec::FLOCKER.untyped(),
    Spec::NFS.untyped(),
    Spec::RBD.untyped(),
    Spec::QUOBYTE.untyped(),
    Spec::CEPHFS.untyped(),
    Spec::ISCSI.untyped(),
    Spec::CINDER.untyped(),
    Spec::FC.untyped(),
    Spec::FLEX_VOLUME.untyped(),
    Spec::AZURE_FILE.untyped(),
    Spec::VSPHERE_VOLUME.untyped(),
    Spec::PHOTON_PERSISTENT_DISK.untyped(),
    Spec::PORTWORX_VOLUME.untyped(),
    Spec::AZURE_DISK.untyped(),
    Spec::SCALE_IO.untyped(),
    Spec::LOCAL.untyped(),
    Spec::STORAGEOS.untyped(),
    Spec::CSI.untyped(),
];

fn warnings(volume: &Value) -> Vec<String> {
    let mut warnings = Warnings::default();
    let (metadata, spec) =
        (Cursor::top(volume, PersistentVolume::METADATA), Cursor::top(volume, PersistentVolume::SPEC));
    warnings.annotations(metadata, DEPRECATED_ANNOTATIONS);
    if spec.persistent_volume_reclaim_policy() == Some(ReclaimPolicy::Recycle) {
        let message = "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.";
        warnings.at(spec.at.child(Spec::PERSISTENT_VOLUME_RECLAIM_POLICY), message);
    }
    let affinity = spec.field(Spec::NODE_AFFINITY);
    for term in affinity.field(VolumeNodeAffinity::REQUIRED).field(NodeSelector::NODE_SELECTOR_TERMS).items() {
        warnings.node_selector_term(term, false);
    }
    for (_, name, message) in DEPRECATED_SOURCES.iter().filter(|(source, ..)| spec.has(*source)) {
        warnings.at(spec.at.field(name), message);
    }
    warnings.done()
}

fn set_defaults(object: &mut Value) {
    let volume = PersistentVolume::of_mut(object);
    if let Some(spec) = volume.get_mut(PersistentVolume::SPEC) {
        spec.default_text(Spec::PERSISTENT_VOLUME_RECLAIM_POLICY, ReclaimPolicy::Retain);
        spec.set_default(Spec::VOLUME_MODE, PersistentVolumeMode::Filesystem);
        if let Some(capacity) = spec.get_mut(Spec::CAPACITY) {
            canonicalize_list(capacity.json_mut());
        }
        if let Some(path) = spec.get_mut(Spec::HOST_PATH) {
            path.set_default(HostPathVolumeSource::TYPE, HostPathType::Unset);
        }
    }
    if let Some(status) = volume.get_mut(PersistentVolume::STATUS) {
        status.default_text(Status::PHASE, Phase::Pending);
    }
}

fn validate(object: &Value) -> Causes {
    findings_at(object, PersistentVolume::SPEC, |spec, findings| {
        access_modes(spec.field(Spec::ACCESS_MODES), "", findings);
        let capacity = spec.field(Spec::CAPACITY);
        if capacity.is_empty() {
            findings.required(capacity.at, "");
        }
        if !capacity.contains_key(STORAGE) || capacity.len() > 1 {
            findings.unsupported(capacity.at, capacity.value, &[STORAGE]);
        }
        for (_, amount) in capacity.entries() {
            if amount.quantity().is_none_or(|size| !size.sign().is_gt()) {
                amount.invalid("must be greater than zero", findings);
            }
        }
        spec.field(Spec::PERSISTENT_VOLUME_RECLAIM_POLICY).supported(ReclaimPolicy::NAMES, findings);
        if let Some(affinity) = spec.find(Spec::NODE_AFFINITY) {
            let required = affinity.field(VolumeNodeAffinity::REQUIRED);
            if required.require("must specify required node constraints", findings) {
                validate_nodes(required, findings);
            }
        }
        source(spec, findings);
        spec.field(Spec::STORAGE_CLASS_NAME).optional_name(names::dns1123_subdomain, findings);
        spec.field(Spec::VOLUME_MODE).known(findings);
    })
}

fn source(spec: Cursor<'_, Spec>, findings: &mut Findings) {
    let mut given = SOURCES.iter().filter_map(|name| spec.find(*name));
    let Some(first) = given.next() else { return findings.required(spec.at, "must specify a volume type") };
    // Only the first source is judged.
    let is_first = |value: &Value| std::ptr::eq(value, first.value);
    if let Some(host_path) = spec.find(Spec::HOST_PATH) {
        host_path.field(HostPathVolumeSource::PATH).require("", findings);
    } else if let Some(nfs) = spec.find(Spec::NFS).filter(|nfs| is_first(nfs.value)) {
        nfs.field(NFSVolumeSource::SERVER).require("", findings);
        nfs.field(NFSVolumeSource::PATH).require("", findings);
    } else if let Some(local) = spec.find(Spec::LOCAL).filter(|local| is_first(local.value)) {
        local.field(LocalVolumeSource::PATH).require("", findings);
        spec.field(Spec::NODE_AFFINITY).require("Local volume requires node affinity", findings);
    } else if let Some(csi) = spec.find(Spec::CSI).filter(|csi| is_first(csi.value)) {
        csi.field(CSIPersistentVolumeSource::DRIVER).require("", findings);
        csi.field(CSIPersistentVolumeSource::VOLUME_HANDLE).require("", findings);
    }
    given.for_each(|other| other.forbid("may not specify more than 1 volume type", findings));
}

fn validate_update(new: &Value, old: &Value) -> Causes {
    findings_at(new, PersistentVolume::SPEC, |spec, findings| {
        let old = PersistentVolume::of(old).spec();
        if SOURCES.iter().any(|name| !same(spec.get(*name), old.get(*name))) {
            let at = Path::root("spec.persistentvolumesource");
            findings.forbidden(at, "spec.persistentvolumesource is immutable after creation");
        }
        let spec = spec.shown_at(Path::OBJECT);
        spec.immutable(Spec::VOLUME_MODE, old, findings);
        if old.has(Spec::NODE_AFFINITY) {
            spec.immutable(Spec::NODE_AFFINITY, old, findings);
        }
    })
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let volume = PersistentVolume::of(object);
    let (spec, status) = (volume.spec(), volume.status());
    let is_deleted = volume.metadata().deletion_timestamp().is_present();
    let phase = if is_deleted { "Terminating" } else { status.text(Status::PHASE).unwrap_or_default() };
    let claim = spec.claim_ref().present().map(|claim| format!("{}/{}", claim.namespace(), claim.name()));
    vec![
        spec.capacity().at(STORAGE).quantity().unwrap_or_default().to_string().into(),
        short_modes(spec.access_modes()).into(),
        spec.text(Spec::PERSISTENT_VOLUME_RECLAIM_POLICY).unwrap_or_default().into(),
        phase.into(),
        claim.unwrap_or_default().into(),
        spec.storage_class_name().into(),
        spec.text(Spec::VOLUME_ATTRIBUTES_CLASS_NAME).unwrap_or("<unset>").into(),
        status.reason().into(),
        age(object, now_us),
        spec.text(Spec::VOLUME_MODE).unwrap_or("<unset>").into(),
    ]
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn volumes_are_judged_as_kubernetes_judges_them() {
        let check = |change: fn(&mut Value), expected: &[&str]| {
            let mut object = json!({"spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/a"}}});
            change(&mut object["spec"]);
            set_defaults(&mut object);
            let found: Vec<String> = validate(&object).iter().map(ToString::to_string).collect();
            assert_eq!(found, expected);
        };
        check(|_| {}, &[]);
        check(|s| drop(crate::path::remove(s, "hostPath")), &["spec: Required value: must specify a volume type"]);
        check(
            |s| s["nfs"] = json!({"server": "s", "path": "/"}),
            &["spec.nfs: Forbidden: may not specify more than 1 volume type"],
        );
    }
}
