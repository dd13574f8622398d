//! The finalizer that keeps a pod until its Job has counted it.

use api_kinds::pod::POD;
use api_types::meta::ObjectMeta;
use api_types::typed;

use crate::Intent;
use crate::objects::{JOB_TRACKING, Pod};

/// The finalizers of a pod except the one for tracking.
pub(super) fn without_tracking(pod: &Pod) -> Vec<&str> {
    pod.meta.finalizers.iter().map(String::as_str).filter(|name| *name != JOB_TRACKING).collect()
}

/// Removes the tracking finalizer: the pod is counted, or does not count.
pub(super) fn untrack(pod: &Pod) -> Intent {
    patch_metadata(pod, typed!(ObjectMeta { finalizers: without_tracking(pod) }))
}

/// Patches the metadata of a pod, if it has not changed since the view.
pub(super) fn patch_metadata(pod: &Pod, mut metadata: ObjectMeta) -> Intent {
    metadata.set_uid(&pod.meta.uid);
    Intent::merge_metadata(&POD, &pod.meta, metadata)
}

/// Whether a pod has the tracking finalizer.
pub(super) fn is_tracked(pod: &Pod) -> bool {
    pod.meta.has_finalizer(JOB_TRACKING)
}
