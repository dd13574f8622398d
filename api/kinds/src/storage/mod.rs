//! Volumes, their claims and classes, the kinds of CSI, and migrations of stored objects.

pub mod claim;
pub mod csi_driver;
pub mod csi_node;
pub mod csi_storage_capacity;
pub mod storage_class;
pub mod version_migration;
pub mod volume;
pub mod volume_attachment;
pub mod volume_attributes_class;

use api_json::Value;

use crate::findings::Findings;
use crate::path::{Path, items};
use crate::{Kind, Scope};

/// What the cluster-wide kinds of CSI share.
const CSI_BASE: Kind = Kind { group: "storage.k8s.io", scope: Scope::Cluster, returns_deleted: true, ..Kind::BASE };

const ACCESS_MODES: &[&str] = &["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"];
const VOLUME_MODES: &[&str] = &["Block", "Filesystem"];

/// Findings about access modes.
fn access_modes(spec: &Value, why: &str, at: Path<'_>, findings: &mut Findings) {
    let at = at.field("accessModes");
    let modes: Vec<&str> = items(spec, "accessModes").iter().filter_map(Value::as_str).collect();
    if modes.is_empty() {
        findings.required(at, why);
    }
    for mode in &modes {
        findings.one_of(at, mode, ACCESS_MODES);
    }
    if modes.contains(&"ReadWriteOncePod") && modes.iter().any(|m| *m != "ReadWriteOncePod" && ACCESS_MODES.contains(m))
    {
        findings.forbidden(at, "may not use ReadWriteOncePod with other access modes");
    }
}

/// `RWO,RWX`
fn short_modes(holder: &Value) -> String {
    let has = |mode: &str| items(holder, "accessModes").iter().any(|m| m == mode);
    let short =
        [("ReadWriteOnce", "RWO"), ("ReadOnlyMany", "ROX"), ("ReadWriteMany", "RWX"), ("ReadWriteOncePod", "RWOP")];
    short.iter().filter(|(mode, _)| has(mode)).map(|(_, short)| *short).collect::<Vec<_>>().join(",")
}
