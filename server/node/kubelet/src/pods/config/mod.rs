//! A pod's spec as CRI's configurations of its sandbox and containers.

mod container;
mod mounts;
mod security;

use std::collections::HashMap;

use anyhow::{Error, Result, ensure};
use api_json::Value;
use api_kinds::path::{entries, integer, is_true, items, text};
use server_pod_planner::policy::admission::sysctl_name;
use server_pod_planner::spec::containers;
use server_pod_planner::spec::dns::Resolver;
use server_pod_planner::spec::limits::{CPU_PERIOD_US, Limits, oom_score_adj};

pub use container::{BACKOFF_ANNOTATION, IMAGE_ANNOTATION, Images, NewInstance};

use crate::context::Context;
use crate::cri::{
    DnsConfig, HugepageLimit, LinuxSandbox, PortMapping, Protocol, Resources, SandboxConfig, SandboxMetadata,
};
use crate::host::cgroups::Cgroups;
use crate::host::{files, machine};

/// Where systemd-resolved names the servers that its stub at 127.0.0.53 asks.
const RESOLVED_SERVERS: &str = "/run/systemd/resolve/resolv.conf";

pub fn sandbox(context: &Context, pod: &Value, attempt: u32) -> Result<SandboxConfig> {
    let (spec, dns) = (&pod["spec"], context.dns());
    ensure!(
        spec["hostUsers"].as_bool() != Some(false),
        "this node does not run pods in user namespaces (hostUsers: false)"
    );
    let [name, uid, namespace] = ["name", "uid", "namespace"].map(|field| text(&pod["metadata"], field).to_owned());
    let mut of_node = Resolver::parse(&machine::read(&context.flags.resolv_conf));
    if !is_true(spec, "hostNetwork") {
        of_node = of_node.without_loopback(|| Resolver::parse(&machine::read(RESOLVED_SERVERS)));
    }
    let Resolver { servers, searches, options } = dns.resolver(pod, of_node);
    let strings = |field| {
        entries(&pod["metadata"], field).filter_map(|(key, value)| Some((key.to_owned(), value.as_str()?.to_owned())))
    };
    let sysctl = |sysctl: &Value| (sysctl_name(text(sysctl, "name")), text(sysctl, "value").to_owned());
    Ok(SandboxConfig {
        metadata: Some(SandboxMetadata { name, uid, namespace, attempt }),
        hostname: if is_true(spec, "hostNetwork") { String::new() } else { dns.hostname(pod).map_err(Error::msg)? },
        log_directory: files::shown(&context.dirs(pod).logs),
        dns_config: Some(DnsConfig { servers, searches, options }),
        port_mappings: containers::all(pod)
            .flat_map(|container| items(container.spec, "ports"))
            .map(port_mapping)
            .collect(),
        labels: strings("labels").chain(labels(pod)).collect(),
        annotations: strings("annotations").collect(),
        linux: Some(LinuxSandbox {
            cgroup_parent: format!("{}{}", context.flags.cgroup_root, Cgroups::of_pod(pod)),
            security: Some(security::of_sandbox(pod)),
            sysctls: items(&spec["securityContext"], "sysctls").iter().map(sysctl).collect(),
            resources: Some(resources(Limits::of_pod(pod))),
        }),
    })
}

pub fn container_resources(context: &Context, pod: &Value, container: &Value) -> Resources {
    // Out of memory, all of its processes end: a container without one of them would go on broken, and not be restarted.
    let oom_group = context.cgroups.is_v2().then(|| ("memory.oom.group".to_owned(), "1".to_owned()));
    Resources {
        unified: oom_group.into_iter().collect(),
        oom_score_adj: oom_score_adj(pod, container, machine::memory().capacity),
        ..resources(Limits::of_container(pod, container))
    }
}

fn resources(limits: Limits) -> Resources {
    Resources {
        cpu_period: CPU_PERIOD_US,
        cpu_quota: limits.cpu_quota_us.unwrap_or(0),
        cpu_shares: limits.cpu_shares,
        memory_limit_in_bytes: limits.memory_bytes.unwrap_or(0),
        oom_score_adj: 0,
        unified: HashMap::new(),
        hugepage_limits: limits
            .huge_pages
            .into_iter()
            .map(|(page_size, limit)| HugepageLimit { page_size, limit })
            .collect(),
    }
}

/// The labels by which the agent, crictl and log collectors find a pod.
fn labels(pod: &Value) -> HashMap<String, String> {
    ["name", "uid", "namespace"]
        .map(|field| (format!("io.kubernetes.pod.{field}"), text(&pod["metadata"], field).to_owned()))
        .into()
}

fn port_mapping(port: &Value) -> PortMapping {
    PortMapping {
        protocol: Protocol::from_str_name(text(port, "protocol")).unwrap_or_default().into(),
        container_port: integer(port, "containerPort") as i32,
        host_port: integer(port, "hostPort") as i32,
        host_ip: text(port, "hostIP").to_owned(),
    }
}
