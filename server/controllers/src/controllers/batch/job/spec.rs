//! The fields of a Job that its controller reads.

use std::borrow::Cow;

use api_json::Value;
use api_kinds::batch::job::JOB;
use api_kinds::path::{has, integer, is_true, text};
use api_kinds::selector::Selector;
use api_types::meta::OwnerReference;

use crate::controllers::ownership::managed_by;
use crate::objects::{Meta, Phase, Pod};
use crate::{Intent, Target};

/// The value of `spec.managedBy` for this controller.
const OWN_NAME: &str = "kubernetes.io/job-controller";

/// A Job.
pub(super) struct Job<'a> {
    pub(super) meta: &'a Meta,
    pub(super) spec: &'a Value,
    pub(super) status: &'a Value,
    pub(super) selector: Selector,
    pub(super) parallelism: i64,
    /// `spec.completions`; `None` when one succeeded pod completes the Job.
    pub(super) completions: Option<i64>,
    pub(super) is_indexed: bool,
    pub(super) backoff_limit: i64,
    pub(super) backoff_limit_per_index: Option<i64>,
    pub(super) is_suspended: bool,
    /// `podReplacementPolicy: Failed`: a terminating pod fails, and is replaced, when it has terminated.
    pub(super) awaits_terminating: bool,
}

impl<'a> Job<'a> {
    pub(super) fn read(object: &'a Value, meta: &'a Meta) -> Self {
        let spec = &object["spec"];
        Self {
            meta,
            spec,
            status: &object["status"],
            selector: Selector::from_object(&spec["selector"]),
            parallelism: spec["parallelism"].as_i64().unwrap_or(1),
            completions: spec["completions"].as_i64(),
            is_indexed: text(spec, "completionMode") == "Indexed",
            backoff_limit: integer(spec, "backoffLimit"),
            backoff_limit_per_index: spec["backoffLimitPerIndex"].as_i64(),
            is_suspended: is_true(spec, "suspend"),
            awaits_terminating: text(spec, "podReplacementPolicy") == "Failed",
        }
    }

    /// Whether it is left to another controller.
    pub(super) fn is_managed_elsewhere(&self) -> bool {
        has(self.spec, "managedBy") && text(self.spec, "managedBy") != OWN_NAME
    }

    /// Whether a pod has failed. A terminating one has, unless the replacement policy waits for its end.
    pub(super) fn has_failed(&self, pod: &Pod) -> bool {
        pod.phase == Phase::Failed || (!self.awaits_terminating && pod.meta.deleting && pod.phase != Phase::Succeeded)
    }

    /// The completion index of a pod; `None` when it has none, or one beyond `spec.completions`.
    pub(super) fn index_of(&self, pod: &Pod) -> Option<i64> {
        let index = pod.job.as_ref()?.index?;
        (self.is_indexed && index < self.completions?).then_some(index)
    }

    /// Whether the result of a pod counts: in an Indexed Job it needs a valid index.
    pub(super) fn is_counted(&self, pod: &Pod) -> bool {
        !self.is_indexed || self.index_of(pod).is_some()
    }

    /// Whether enough pods have succeeded and none is active.
    pub(super) fn is_complete(&self, succeeded: i64, active: i64) -> bool {
        active == 0 && self.completions.map_or(succeeded > 0, |completions| succeeded >= completions)
    }

    /// Its address.
    pub(super) fn target(&self) -> Target {
        Target::of(&JOB, &self.meta.namespace, &self.meta.name)
    }

    /// The owner reference in its pods.
    pub(super) fn owner(&self) -> OwnerReference {
        managed_by(&JOB, self.meta)
    }

    /// An event about it.
    pub(super) fn event(&self, severity: &'static str, reason: &'static str, message: String) -> Intent {
        Intent::Event {
            regarding: self.target(),
            kind: JOB.kind,
            api_version: Cow::from(JOB.api_version()),
            uid: self.meta.uid.clone(),
            severity,
            reason,
            message,
        }
    }
}
