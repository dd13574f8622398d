//! The Pod Security Standards: the controls of each level and version, and what a pod violates.

mod baseline;
pub mod default_rule;
mod offenders;
mod policy;
mod restricted;

use api_json::Value;
use api_kinds::Kind;
use api_kinds::registry::KINDS;
use api_types::View;
use api_types::apps::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use api_types::batch::{CronJob, Job};
use api_types::core::{Pod, PodTemplate, ReplicationController};

pub(crate) use self::policy::{Policy, Standard};

use self::policy::Level;

/// A control: the short reason, and a check that returns the details of a violation.
type Control = (&'static str, fn(&Pod, Standard) -> Option<String>);

/// In the order of Kubernetes' messages. At the restricted level, a control reports nothing if a
/// restricted control covers it.
const BASELINE: &[Control] = &[
    ("forbidden AppArmor profile", baseline::app_armor),
    ("non-default capabilities", baseline::capabilities),
    ("host namespaces", baseline::host_namespaces),
    ("hostPath volumes", baseline::host_paths),
    ("hostPort", baseline::host_ports),
    ("probe or lifecycle host", baseline::probe_hosts),
    ("privileged", baseline::privileged),
    ("procMount", baseline::proc_mount),
    ("seLinuxOptions", baseline::se_linux),
    ("seccompProfile", baseline::seccomp),
    ("forbidden sysctls", baseline::sysctls),
    ("hostProcess", baseline::host_process),
];
const RESTRICTED: &[Control] = &[
    ("allowPrivilegeEscalation != false", restricted::privilege_escalation),
    ("unrestricted capabilities", restricted::capabilities),
    ("restricted volume types", restricted::volume_types),
    ("runAsNonRoot != true", restricted::non_root),
    ("runAsUser=0", restricted::root_user),
    ("seccompProfile", restricted::seccomp),
];

/// The kinds that Pod Security looks at: namespaces, pods, and the kinds with a template of pods.
#[rustfmt::skip]
pub(crate) const CHECKED_KINDS: &[&str] = &[
    "Pod", "Namespace", "CronJob", "DaemonSet", "Deployment", "Job", "PodTemplate", "ReplicaSet", "ReplicationController",
    "StatefulSet",
];

/// Pods, and the kinds with a template of pods.
pub fn pod_sources() -> Vec<&'static Kind> {
    let is_source = |kind: &&Kind| kind.namespaced() && CHECKED_KINDS.contains(&kind.kind);
    KINDS.iter().copied().filter(is_source).collect()
}

/// An object of [`pod_sources`] as a pod. A template has the same `metadata` and `spec`.
pub(crate) fn pod_of<'a>(kind: &Kind, object: &'a Value) -> &'a Pod {
    let template = match kind.kind {
        "Pod" => return Pod::of(object),
        "CronJob" => CronJob::of(object).spec().job_template().spec().template(),
        "DaemonSet" => DaemonSet::of(object).spec().template(),
        "Deployment" => Deployment::of(object).spec().template(),
        "Job" => Job::of(object).spec().template(),
        "PodTemplate" => PodTemplate::of(object).template(),
        "ReplicaSet" => ReplicaSet::of(object).spec().template(),
        "ReplicationController" => ReplicationController::of(object).spec().template(),
        _ => StatefulSet::of(object).spec().template(),
    };
    Pod::of(template.json())
}

/// The reason and the details of each control that a pod violates.
pub(crate) fn violations(
    standard: Standard,
    pod: &Pod,
) -> impl Iterator<Item = (&'static str, String)> {
    let lists: &[&[Control]] = match standard.level {
        Level::Privileged => &[],
        Level::Baseline => &[BASELINE],
        Level::Restricted => &[BASELINE, RESTRICTED],
    };
    lists
        .iter()
        .copied()
        .flatten()
        .filter_map(move |(reason, check)| Some((*reason, check(pod, standard)?)))
}

/// The standard and all violations, as the end of a sentence; `None` for a pod that meets it.
pub(crate) fn describe(standard: Standard, pod: &Pod) -> Option<String> {
    let all: Vec<String> = violations(standard, pod)
        .map(|(reason, details)| format!("{reason} ({details})"))
        .collect();
    (!all.is_empty()).then(|| format!("PodSecurity \"{standard}\": {}", all.join(", ")))
}
