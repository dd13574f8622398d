//! The finalizer that keeps a pod until its Job has counted it.

use api_json::{Value, json};
use api_kinds::pod::POD;

use crate::objects::{JOB_TRACKING, Pod};
use crate::{Intent, Target};

/// The finalizers of a pod except the one for tracking.
pub(super) fn without_tracking(pod: &Pod) -> Vec<&str> {
    pod.meta.finalizers.iter().map(String::as_str).filter(|name| *name != JOB_TRACKING).collect()
}

/// Removes the tracking finalizer: the pod is counted, or does not count.
pub(super) fn untrack(pod: &Pod) -> Intent {
    patch_metadata(pod, json!({"finalizers": without_tracking(pod)}))
}

/// Patches the metadata of a pod, if it has not changed since the view.
pub(super) fn patch_metadata(pod: &Pod, mut metadata: Value) -> Intent {
    metadata["uid"] = pod.meta.uid.as_str().into();
    Intent::Patch {
        target: Target::of(&POD, &pod.meta.namespace, &pod.meta.name),
        at: Some(pod.meta.revision),
        patch: json!({"metadata": metadata}),
    }
}

/// Whether a pod has the tracking finalizer.
pub(super) fn is_tracked(pod: &Pod) -> bool {
    pod.meta.has_finalizer(JOB_TRACKING)
}
