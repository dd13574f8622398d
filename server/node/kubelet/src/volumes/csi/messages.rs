//! The messages of `proto/csi.proto`.

#![expect(clippy::enum_variant_names, reason = "the names are those of the CSI specification")]

include!(concat!(env!("OUT_DIR"), "/csi.rs"));

/// The API group of CSIDriver, CSINode and VolumeAttachment.
pub const STORAGE: &str = "/apis/storage.k8s.io/v1";
