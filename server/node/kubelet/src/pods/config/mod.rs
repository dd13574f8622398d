//! Translates a pod's spec into the CRI configurations of its sandbox and containers.

mod container;
mod mounts;
mod security;
pub mod user_namespace;

use std::collections::HashMap;

use anyhow::{Error, Result};
use api_types::View;
use api_types::core::{ContainerPort, Pod};
use trireme_pod_planner::spec::containers::{self, ContainerSpec};
use trireme_pod_planner::spec::dns::Resolver;
use trireme_pod_planner::spec::limits::{CPU_PERIOD_US, Limits, oom_score_adj};
use trireme_pod_planner::spec::sysctls;
use trireme_pod_planner::sync::Observed;

pub use container::{BACKOFF_ANNOTATION, IMAGE_ANNOTATION, Images, NewInstance};

use crate::cluster::owned_entries;
use crate::context::Context;
use crate::cri::{
    DnsConfig, HugepageLimit, LinuxSandbox, PortMapping, Protocol, Resources, SandboxConfig,
    SandboxMetadata,
};
use crate::host::cgroups::Cgroups;
use crate::host::{files, machine};

/// The label that tells a sandbox from a legacy one. Its value counts the changes of the rules that
/// apply only to new sandboxes.
pub const RULES_LABEL: &str = "trireme.io/sandbox-rules";
/// Where systemd-resolved names the servers that its stub at 127.0.0.53 asks.
const RESOLVED_SERVERS: &str = "/run/systemd/resolve/resolv.conf";

pub fn sandbox(context: &Context, pod: &Pod, attempt: u32) -> Result<SandboxConfig> {
    let metadata = pod.metadata();
    let spec = pod.spec();
    let dns = context.dns();
    let name = metadata.name().to_owned();
    let uid = metadata.uid().to_owned();
    let namespace = metadata.namespace().to_owned();
    let (Resolver { servers, searches, options }, _) = resolver(context, pod);

    Ok(SandboxConfig {
        metadata: Some(SandboxMetadata { name, uid, namespace, attempt }),
        hostname: if spec.host_network() == Some(true) {
            String::new()
        } else {
            dns.hostname(pod).map_err(Error::msg)?
        },
        log_directory: files::shown(&context.dirs(pod).logs),
        dns_config: Some(DnsConfig { servers, searches, options }),
        port_mappings: containers::all(pod)
            .flat_map(|container| container.spec.ports())
            .map(port_mapping)
            .collect(),
        labels: owned_entries(metadata.labels())
            .chain(labels(pod))
            .chain([(RULES_LABEL.to_owned(), "1".to_owned())])
            .collect(),
        annotations: owned_entries(metadata.annotations()).collect(),
        linux: Some(LinuxSandbox {
            cgroup_parent: context.cgroups.path(&Cgroups::of_pod(pod)),
            security: Some(security::of_sandbox(pod, user_namespace::of_pod(context, pod)?)),
            sysctls: sysctls::of_pod(pod, &context.flags.default_pod_sysctls),
            resources: Some(resources(Limits::of_pod(pod))),
        }),
    })
}

/// A pod's resolver, and the warnings about what has not fit into it.
pub fn resolver(context: &Context, pod: &Pod) -> (Resolver, Vec<String>) {
    let mut of_node = Resolver::parse(&machine::read(&context.flags.resolv_conf));
    if pod.spec().host_network() != Some(true) {
        of_node = of_node.for_pod_network(|| Resolver::parse(&machine::read(RESOLVED_SERVERS)));
    }
    let mut resolver = context.dns().resolver(pod, of_node);
    let warnings = resolver.fit_limits();
    (resolver, warnings)
}

pub fn container_resources(
    context: &Context,
    pod: &Pod,
    observed: &Observed,
    container: &ContainerSpec,
) -> Resources {
    let limits = observed.container_limits(pod, container);
    let memory_bytes = machine::memory().capacity;
    let memory_limit = limits.memory_bytes;
    let mut resources = Resources {
        oom_score_adj: oom_score_adj(pod, container, memory_bytes)
            .max(machine::oom_score_adj_min()),
        ..resources(limits)
    };

    if context.cgroups.is_v2() {
        // The OOM killer ends all processes of the container. With only one of them killed, the
        // container would run on broken, and not be restarted.
        resources.unified.insert("memory.oom.group".to_owned(), "1".to_owned());
        if context.cgroups.limits_swap() {
            let swap_bytes = machine::swap().capacity;
            let limit = context.flags.swap_behavior.limit(pod, container, memory_bytes, swap_bytes);
            resources.unified.insert("memory.swap.max".to_owned(), limit.to_string());
        }
    } else if context.cgroups.limits_swap() {
        // cgroup v1 limits only the sum of memory and swap, so a container with a limit gets no
        // swap.
        resources.memory_swap_limit_in_bytes = memory_limit.unwrap_or(0);
    }

    if let Some((cpus, is_exclusive)) =
        context.resources.ledger().cpuset(pod.metadata().uid(), container.name())
    {
        resources.cpuset_cpus = cpus;
        if is_exclusive {
            // Its CPUs are the container's limit. A quota would only throttle it now and then.
            resources.cpu_quota = -1;
        }
    }
    resources
}

fn resources(limits: Limits) -> Resources {
    Resources {
        cpu_period: CPU_PERIOD_US,
        cpu_quota: limits.cpu_quota_us.unwrap_or(0),
        cpu_shares: limits.cpu_shares,
        memory_limit_in_bytes: limits.memory_bytes.unwrap_or(0),
        memory_swap_limit_in_bytes: 0,
        oom_score_adj: 0,
        unified: HashMap::new(),
        cpuset_cpus: String::new(),
        hugepage_limits: limits
            .huge_pages
            .into_iter()
            .map(|(page_size, limit)| HugepageLimit { page_size, limit })
            .collect(),
    }
}

/// The labels by which the agent, crictl and log collectors find a pod.
fn labels(pod: &Pod) -> HashMap<String, String> {
    let metadata = pod.metadata();
    [("name", metadata.name()), ("uid", metadata.uid()), ("namespace", metadata.namespace())]
        .map(|(key, value)| (format!("io.kubernetes.pod.{key}"), value.to_owned()))
        .into()
}

fn port_mapping(port: &ContainerPort) -> PortMapping {
    PortMapping {
        protocol: port
            .text(ContainerPort::PROTOCOL)
            .and_then(Protocol::from_str_name)
            .unwrap_or_default()
            .into(),
        container_port: port.container_port().unwrap_or(0) as i32,
        host_port: port.host_port().unwrap_or(0) as i32,
        host_ip: port.host_ip().to_owned(),
    }
}
