//! The messages of `proto/csi.proto`.

include!(concat!(env!("OUT_DIR"), "/csi.rs"));

/// The API group of CSIDriver, CSINode and VolumeAttachment.
pub const STORAGE: &str = "/apis/storage.k8s.io/v1";
