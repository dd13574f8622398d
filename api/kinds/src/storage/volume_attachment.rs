//! VolumeAttachment (storage.k8s.io/v1): a volume is to be attached to a node.

use api_json::{Value, json};

use super::{CSI_BASE, access_modes};
use crate::findings::Findings;
use crate::kind::{age, boolean, column, set_status, status};
use crate::path::{is_true, text};
use crate::validation::{Field, check, driver_name, immutable};
use crate::{Cell, Kind, Strategy, names, strategy};

/// Kubernetes' limits.
const METADATA_BYTES_MAX: usize = 256 * 1024;
const MESSAGE_BYTES_MAX: usize = 1024;

/// VolumeAttachment.
pub static VOLUME_ATTACHMENT: Kind = Kind {
    kind: "VolumeAttachment",
    plural: "volumeattachments",
    singular: "volumeattachment",
    schema: "io.k8s.api.storage.v1.VolumeAttachment",
    subresources: &[status("VolumeAttachment")],
    strategy: Strategy {
        prepare_create: |attachment| set_status(attachment, json!({"attached": false})),
        validate: |attachment| check(attachment, "spec", validate),
        validate_update: |new, old| immutable(new, old, &["spec"]),
        validate_status: |new, _| check(new, "status", validate_status),
        unconditional_update: false,
        ..strategy::STATUS_ONLY
    },
    columns: &[column("Attacher"), column("PV"), column("Node"), boolean("Attached"), column("Age")],
    cells,
    ..CSI_BASE
};

fn validate(spec: Field<'_>, findings: &mut Findings) {
    driver_name(spec.get("attacher"), findings);
    let source = spec.get("source");
    let message = "must specify exactly one of inlineVolumeSpec and persistentVolumeName";
    match (source.find("persistentVolumeName"), source.find("inlineVolumeSpec")) {
        (None, None) => findings.required(source.at, message),
        (Some(_), Some(_)) => findings.forbidden(source.at, message),
        (Some(name), None) => name.required_name(names::dns1123_subdomain, findings),
        (None, Some(inline)) => {
            for name in ["claimRef", "capacity", "nodeAffinity", "storageClassName"] {
                inline.get(name).forbid("may not be specified in the context of inline volumes", findings);
            }
            if inline.get("csi").require("has to be specified in the context of inline volumes", findings) {
                driver_name(inline.get("csi.driver"), findings);
                inline.get("csi.volumeHandle").require("", findings);
            }
            access_modes(inline.value, "", inline.at, findings);
        }
    }
    spec.get("nodeName").name(names::dns1123_subdomain, findings);
}

fn validate_status(status: Field<'_>, findings: &mut Findings) {
    let metadata = status.get("attachmentMetadata");
    if metadata.entries().map(|(key, value)| key.len() + value.text().len()).sum::<usize>() > METADATA_BYTES_MAX {
        findings.too_long(metadata.at, METADATA_BYTES_MAX);
    }
    for error in [status.get("attachError"), status.get("detachError")] {
        error.get("message").max_bytes(MESSAGE_BYTES_MAX, findings);
        error.get("errorCode").within(0.., "must be between 0 and 2147483647, inclusive", findings);
    }
}

fn cells(attachment: &Value, now_us: i64) -> Vec<Cell> {
    let spec = &attachment["spec"];
    vec![
        text(spec, "attacher").into(),
        text(&spec["source"], "persistentVolumeName").into(),
        text(spec, "nodeName").into(),
        is_true(&attachment["status"], "attached").into(),
        age(attachment, now_us),
    ]
}
