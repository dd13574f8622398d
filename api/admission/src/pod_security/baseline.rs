//! The controls of the baseline level, which prevent known ways to the node's privileges.

use api_json::Value;
use api_kinds::path::{entries, integer, items, text};

use super::offenders::{Offenders, is_other_than, joined, plural};
use super::policy::Standard;
use crate::pod;

const CONFINING_PROFILES: &[&str] = &["RuntimeDefault", "Localhost"];
#[rustfmt::skip]
const CAPABILITIES: &[&str] = &[
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "SETFCAP", "SETGID",
    "SETPCAP", "SETUID", "SYS_CHROOT",
];
/// Allowed values, each with the minor version that brought it.
const SE_LINUX_TYPES: &[(&str, u32)] =
    &[("", 0), ("container_t", 0), ("container_init_t", 0), ("container_kvm_t", 0), ("container_engine_t", 31)];
const SYSCTLS: &[(&str, u32)] = &[
    ("kernel.shm_rmid_forced", 0),
    ("net.ipv4.ip_local_port_range", 0),
    ("net.ipv4.ip_local_reserved_ports", 27),
    ("net.ipv4.ip_unprivileged_port_start", 0),
    ("net.ipv4.ping_group_range", 0),
    ("net.ipv4.tcp_fin_timeout", 29),
    ("net.ipv4.tcp_keepalive_intvl", 29),
    ("net.ipv4.tcp_keepalive_probes", 29),
    ("net.ipv4.tcp_keepalive_time", 29),
    ("net.ipv4.tcp_notsent_lowat", 37),
    ("net.ipv4.tcp_rmem", 32),
    ("net.ipv4.tcp_slow_start_after_idle", 37),
    ("net.ipv4.tcp_syncookies", 0),
    ("net.ipv4.tcp_wmem", 32),
];

fn allows(standard: Standard, list: &[(&str, u32)], value: &str) -> bool {
    list.iter().any(|(allowed, minor)| *allowed == value && standard.since(*minor))
}

/// The annotations under these prefixes that name neither an allowed profile nor one of the node, as `key="value"`.
fn profile_annotations(pod: &Value, prefixes: &[&str], allowed: &[&str]) -> Vec<String> {
    let mut found: Vec<String> = entries(&pod["metadata"], "annotations")
        .filter(|(key, value)| prefixes.iter().any(|prefix| key.starts_with(prefix)) && is_other_than(value, allowed))
        .filter(|(_, value)| !value.as_str().is_some_and(|profile| profile.starts_with("localhost/")))
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    found.sort();
    found
}

pub(super) fn app_armor(pod: &Value, _: Standard) -> Option<String> {
    let fields = Offenders::contexts(pod, "appArmorProfile.type", &|kind| is_other_than(kind, CONFINING_PROFILES));
    let annotations =
        profile_annotations(pod, &["container.apparmor.security.beta.kubernetes.io/"], &["", "runtime/default"]);
    let annotated = (!annotations.is_empty()).then(|| plural("annotation", annotations.len()));
    let setters = joined(fields.iter().map(Offenders::to_string).chain(annotated), " and ")?;
    let values = fields.iter().map(Offenders::values).chain(annotations.iter().map(|one| format!("\"{one}\"")));
    Some(format!("{setters} must not set AppArmor profile type to {}", joined(values, ", ")?))
}

pub(super) fn capabilities(pod: &Value, standard: Standard) -> Option<String> {
    added_capabilities(pod, CAPABILITIES).filter(|_| !(standard.is_restricted() && standard.since(22)))
}

pub(super) fn added_capabilities(pod: &Value, allowed: &[&str]) -> Option<String> {
    let found = Offenders::containers(pod, |container| {
        items(&container["securityContext"]["capabilities"], "add").iter().filter(|added| is_other_than(added, allowed))
    })?;
    Some(format!("{found} must not include {} in securityContext.capabilities.add", found.values()))
}

pub(super) fn host_namespaces(pod: &Value, _: Standard) -> Option<String> {
    let shared = ["hostNetwork", "hostPID", "hostIPC"].into_iter().filter(|field| pod["spec"][field] == true);
    joined(shared.map(|field| format!("{field}=true")), ", ")
}

pub(super) fn host_paths(pod: &Value, standard: Standard) -> Option<String> {
    let found = Offenders::among("volume", pod::volumes(pod), |volume| volume["hostPath"].get("path"))?;
    (!standard.is_restricted()).then(|| found.to_string())
}

pub(super) fn host_ports(pod: &Value, _: Standard) -> Option<String> {
    let found = Offenders::containers(pod, |container| {
        items(container, "ports").iter().filter(|port| integer(port, "hostPort") != 0).map(|port| &port["hostPort"])
    })?;
    Some(found.using("hostPort"))
}

pub(super) fn probe_hosts(pod: &Value, standard: Standard) -> Option<String> {
    let found = Offenders::containers(pod, |container| {
        let probes = ["livenessProbe", "readinessProbe", "startupProbe"].map(|probe| &container[probe]);
        let handlers = probes.into_iter().chain(["postStart", "preStop"].map(|hook| &container["lifecycle"][hook]));
        let hosts = handlers.flat_map(|handler| [&handler["httpGet"]["host"], &handler["tcpSocket"]["host"]]);
        hosts.filter(|host| is_other_than(host, &[""]))
    })?;
    standard.since(34).then(|| found.using("probe or lifecycle host"))
}

pub(super) fn privileged(pod: &Value, _: Standard) -> Option<String> {
    let found = Offenders::container_contexts(pod, "privileged", &|value| *value == true)?;
    Some(format!("{found} must not set securityContext.privileged=true"))
}

pub(super) fn proc_mount(pod: &Value, standard: Standard) -> Option<String> {
    let found = Offenders::container_contexts(pod, "procMount", &|kind| is_other_than(kind, &["Default"]))?;
    (standard.is_restricted() || !standard.exempts_user_namespace(pod))
        .then(|| format!("{found} must not set securityContext.procMount to {}", found.values()))
}

pub(super) fn se_linux(pod: &Value, standard: Standard) -> Option<String> {
    let is_foreign = |kind: &Value| !allows(standard, SE_LINUX_TYPES, kind.as_str().unwrap_or_default());
    let is_set = |value: &Value| is_other_than(value, &[""]);
    let offends =
        |options: &Value| is_foreign(&options["type"]) || is_set(&options["user"]) || is_set(&options["role"]);
    let found = Offenders::contexts(pod, "seLinuxOptions", &offends)?;
    let faults = [
        Offenders::contexts(pod, "seLinuxOptions.type", &is_foreign).map(|found| found.values_called("type")),
        Offenders::contexts(pod, "seLinuxOptions.user", &is_set).map(|_| "user may not be set".to_owned()),
        Offenders::contexts(pod, "seLinuxOptions.role", &is_set).map(|_| "role may not be set".to_owned()),
    ];
    Some(format!(
        "{found} set forbidden securityContext.seLinuxOptions: {}",
        joined(faults.into_iter().flatten(), "; ")?
    ))
}

pub(super) fn seccomp(pod: &Value, standard: Standard) -> Option<String> {
    if standard.since(19) {
        return unconfined_seccomp(pod).filter(|_| !standard.is_restricted());
    }
    let prefixes = ["seccomp.security.alpha.kubernetes.io/pod", "container.seccomp.security.alpha.kubernetes.io/"];
    let found = profile_annotations(pod, &prefixes, &["runtime/default", "docker/default"]);
    Some(format!("forbidden {} {}", plural("annotation", found.len()), joined(found, ", ")?))
}

pub(super) fn unconfined_seccomp(pod: &Value) -> Option<String> {
    let found = Offenders::contexts(pod, "seccompProfile.type", &|kind| is_other_than(kind, CONFINING_PROFILES))?;
    Some(format!("{found} must not set securityContext.seccompProfile.type to {}", found.values()))
}

pub(super) fn sysctls(pod: &Value, standard: Standard) -> Option<String> {
    let names = items(&pod["spec"]["securityContext"], "sysctls").iter().map(|sysctl| text(sysctl, "name"));
    joined(names.filter(|name| !allows(standard, SYSCTLS, name)).map(str::to_owned), ", ")
}

pub(super) fn host_process(pod: &Value, _: Standard) -> Option<String> {
    let found = Offenders::contexts(pod, "windowsOptions.hostProcess", &|value| *value == true)?;
    Some(format!("{found} must not set securityContext.windowsOptions.hostProcess=true"))
}
