//! Security contexts: users, capabilities, namespaces, seccomp, AppArmor, SELinux.

use std::path::Path;

use anyhow::{Result, ensure};
use api_json::Value;
use api_kinds::path::{is_true, items, text};
use server_pod_planner::spec::containers::{self, texts};

use crate::cri::{
    Capabilities, ContainerSecurity, GroupsPolicy, Image, Int64, NamespaceMode, Namespaces, ProfileType,
    SandboxSecurity, SecurityProfile, Selinux,
};
use crate::host::files::shown;

/// What Kubernetes hides from containers, and what it lets them only read.
const MASKED_PATHS: [&str; 12] = [
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
];
const READ_ONLY_PATHS: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

pub fn of_sandbox(pod: &Value) -> SandboxSecurity {
    SandboxSecurity {
        namespaces: Some(namespaces(&pod["spec"], None)),
        selinux: selinux(&pod["spec"]["securityContext"]["seLinuxOptions"]),
        privileged: containers::all(pod).any(|container| is_true(&container.spec["securityContext"], "privileged")),
        seccomp: Some(SecurityProfile::default()),
    }
}

/// `target` is the instance whose process namespace the container joins.
pub fn of_container(
    pod: &Value,
    container: &Value,
    image: &Image,
    target: Option<&str>,
    root_dir: &Path,
) -> Result<ContainerSecurity> {
    let (own, shared) = (&container["securityContext"], &pod["spec"]["securityContext"]);
    let effective = |field: &str| if own[field].is_null() { &shared[field] } else { &own[field] };
    let user =
        effective("runAsUser").as_i64().or(image.uid.map(|uid| uid.value)).or(image.username.is_empty().then_some(0));
    if effective("runAsNonRoot").as_bool() == Some(true) {
        ensure!(effective("runAsUser").as_i64() != Some(0), "container's runAsUser breaks non-root policy");
        ensure!(user != Some(0), "container has runAsNonRoot and image will run as root");
        ensure!(
            user.is_some(),
            "container has runAsNonRoot and image has non-numeric user ({}), cannot verify user is non-root",
            image.username
        );
    }
    let unconfined = SecurityProfile { profile_type: ProfileType::Unconfined.into(), ..SecurityProfile::default() };
    Ok(ContainerSecurity {
        capabilities: Some(Capabilities {
            add: texts(&own["capabilities"], "add"),
            drop: texts(&own["capabilities"], "drop"),
        }),
        privileged: is_true(own, "privileged"),
        namespaces: Some(namespaces(&pod["spec"], target)),
        selinux: selinux(effective("seLinuxOptions")),
        run_as_user: user.map(|value| Int64 { value }),
        run_as_username: if user.is_none() { image.username.clone() } else { String::new() },
        run_as_group: effective("runAsGroup").as_i64().map(|value| Int64 { value }),
        readonly_rootfs: is_true(own, "readOnlyRootFilesystem"),
        supplemental_groups: [&shared["fsGroup"]]
            .into_iter()
            .chain(items(shared, "supplementalGroups"))
            .filter_map(Value::as_i64)
            .collect(),
        supplemental_groups_policy: GroupsPolicy::from_str_name(text(shared, "supplementalGroupsPolicy"))
            .unwrap_or_default()
            .into(),
        no_new_privs: own["allowPrivilegeEscalation"].as_bool() == Some(false),
        masked_paths: MASKED_PATHS.map(str::to_owned).into(),
        readonly_paths: READ_ONLY_PATHS.map(str::to_owned).into(),
        seccomp: profile(effective("seccompProfile"), &root_dir.join("seccomp")).or(Some(unconfined)),
        apparmor: profile(effective("appArmorProfile"), Path::new("")),
    })
}

fn namespaces(spec: &Value, target: Option<&str>) -> Namespaces {
    let mode = |of_node, otherwise| if is_true(spec, of_node) { NamespaceMode::Node } else { otherwise }.into();
    let processes = match target {
        _ if is_true(spec, "shareProcessNamespace") => NamespaceMode::Pod,
        Some(_) => NamespaceMode::Target,
        None => NamespaceMode::Container,
    };
    Namespaces {
        network: mode("hostNetwork", NamespaceMode::Pod),
        ipc: mode("hostIPC", NamespaceMode::Pod),
        pid: mode("hostPID", processes),
        target_id: target.unwrap_or_default().to_owned(),
    }
}

fn profile(profile: &Value, folder: &Path) -> Option<SecurityProfile> {
    let localhost_ref = profile["localhostProfile"].as_str().map(|name| shown(&folder.join(name))).unwrap_or_default();
    Some(SecurityProfile { profile_type: ProfileType::from_str_name(text(profile, "type"))?.into(), localhost_ref })
}

fn selinux(options: &Value) -> Option<Selinux> {
    let [user, role, r#type, level] = ["user", "role", "type", "level"].map(|field| text(options, field).to_owned());
    options.is_object().then_some(Selinux { user, role, r#type, level })
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn run_as_non_root_needs_a_numeric_user_other_than_root() {
        let pod = json!({"spec": {"securityContext": {"runAsNonRoot": true}}});
        for (own, uid, username, expected) in [
            (json!({}), None, "", None),
            (json!({}), None, "www", None),
            (json!({}), Some(7), "", Some(7)),
            (json!({"runAsUser": 0}), Some(7), "", None),
            (json!({"runAsUser": 8}), None, "www", Some(8)),
            (json!({"runAsNonRoot": false}), None, "", Some(0)),
        ] {
            let image = Image { uid: uid.map(|value| Int64 { value }), username: username.into(), ..Image::default() };
            let security = of_container(&pod, &json!({"securityContext": own}), &image, None, Path::new("/"));
            assert_eq!(security.ok().map(|security| security.run_as_user.unwrap().value), expected, "{own} {image:?}");
        }
    }
}
