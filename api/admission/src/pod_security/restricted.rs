//! The controls that the restricted level adds to the baseline.

use api_json::Value;
use api_kinds::path::items;

use super::baseline::{added_capabilities, unconfined_seccomp};
use super::offenders::{Offenders, is_other_than, joined};
use super::policy::Standard;
use crate::pod;

const VOLUME_TYPES: &[&str] = &[
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

pub(super) fn privilege_escalation(pod: &Value, standard: Standard) -> Option<String> {
    if !standard.since(8) || standard.exempts_windows(pod) {
        return None;
    }
    let found = Offenders::container_contexts(pod, "allowPrivilegeEscalation", &|value| *value != false)?;
    Some(format!("{found} must set securityContext.allowPrivilegeEscalation=false"))
}

pub(super) fn capabilities(pod: &Value, standard: Standard) -> Option<String> {
    if !standard.since(22) || standard.exempts_windows(pod) {
        return None;
    }
    let keeping =
        Offenders::container_contexts(pod, "capabilities", &|own| items(own, "drop").iter().all(|one| one != "ALL"));
    let kept = keeping.map(|found| format!("{found} must set securityContext.capabilities.drop=[\"ALL\"]"));
    joined(kept.into_iter().chain(added_capabilities(pod, &["NET_BIND_SERVICE"])), "; ")
}

pub(super) fn volume_types(pod: &Value, _: Standard) -> Option<String> {
    let forbidden =
        |volume| Some(Value::from(pod::volume_type(volume))).filter(|kind| is_other_than(kind, VOLUME_TYPES));
    Some(Offenders::among("volume", pod::volumes(pod), forbidden)?.using("restricted volume type"))
}

pub(super) fn non_root(pod: &Value, standard: Standard) -> Option<String> {
    if standard.exempts_user_namespace(pod) {
        return None;
    }
    Some(match Offenders::contexts(pod, "runAsNonRoot", &|value| *value == false) {
        Some(found) => format!("{found} must not set securityContext.runAsNonRoot=false"),
        None => {
            format!("pod or {} must set securityContext.runAsNonRoot=true", Offenders::without(pod, "runAsNonRoot")?)
        }
    })
}

pub(super) fn root_user(pod: &Value, standard: Standard) -> Option<String> {
    if !standard.since(23) || standard.exempts_user_namespace(pod) {
        return None;
    }
    Some(format!("{} must not set runAsUser=0", Offenders::contexts(pod, "runAsUser", &|user| *user == 0)?))
}

pub(super) fn seccomp(pod: &Value, standard: Standard) -> Option<String> {
    if !standard.since(19) || standard.exempts_windows(pod) {
        return None;
    }
    unconfined_seccomp(pod).or_else(|| {
        let found = Offenders::without(pod, "seccompProfile")?;
        Some(format!(
            "pod or {found} must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\""
        ))
    })
}
