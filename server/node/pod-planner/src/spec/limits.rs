//! Requests and limits as cgroup values, for cgroup v1 and v2.

use std::collections::BTreeMap;

use api_kinds::pod::requests::{self, Options, ResourceList, Resources};
use api_types::core::{Pod, PodQOSClass};
use api_types::quantity::Quantity;
use api_types::{Amount, MapOf, View};

use super::containers::{self, ContainerSpec, Role};

/// The period of CPU quotas: the kernel's default.
pub const CPU_PERIOD_US: i64 = 100_000;
/// The kernel's smallest quota.
const QUOTA_MIN_US: i64 = 1_000;
/// The kernel's range of `cpu.shares`.
const SHARES_MIN: i64 = 2;
const SHARES_MAX: i64 = 262_144;
/// The priority of `system-cluster-critical`; `system-node-critical` is above it.
const CRITICAL_PRIORITY: i64 = 2_000_000_000;
/// The annotation that tells where a pod comes from.
pub(super) const SOURCE_ANNOTATION: &str = "kubernetes.io/config.source";

/// Amounts by resource: millicores for `cpu`, whole units for the others.
pub type Amounts = BTreeMap<String, i64>;

/// The amounts in a resource list.
pub fn amounts(list: &MapOf<Amount>) -> Amounts {
    in_units(&list.into())
}

fn in_units(resources: &Resources) -> Amounts {
    let in_unit = |(name, amount): (&str, Quantity)| {
        let units = if name == "cpu" { amount.milli() } else { amount.value() };
        (name.to_owned(), units)
    };
    resources.iter().map(in_unit).collect()
}

/// Adds amounts to a sum.
pub fn add(sum: &mut Amounts, more: &Amounts) {
    for (name, amount) in more {
        let total = sum.entry(name.clone()).or_default();
        *total = total.saturating_add(*amount);
    }
}

/// The requests of a whole pod: the most that its containers need at one time, and its overhead.
pub fn pod_requests(pod: &Pod) -> Amounts {
    in_units(&requests::pod_requests(pod, Options::default()))
}

/// The limits of a whole pod, added up as its requests are.
pub fn pod_limits(pod: &Pod) -> Amounts {
    in_units(&requests::pod_limits(pod, Options::default()))
}

/// The limits that a container inherits from `spec.resources`, because it sets none of its own. A
/// limit of 0 for CPU or memory is none.
pub fn inherited_limits(pod: &Pod, container: &ContainerSpec) -> ResourceList {
    let is_unlimited = |name: &str| {
        !container.resources().limits().contains_key(name)
            || (matches!(name, "cpu" | "memory") && has_zero_limit(container, name))
    };
    pod.spec().resources().limits().iter().filter(|(name, _)| is_unlimited(name)).collect()
}

fn has_zero_limit(container: &ContainerSpec, resource: &str) -> bool {
    let limit = container.resources().limits().at(resource).quantity();
    limit.is_some_and(|limit| limit.sign().is_eq())
}

/// The quality-of-service class that follows from a pod's spec.
pub fn qos_class(pod: &Pod) -> PodQOSClass {
    PodQOSClass::parse(api_kinds::pod::qos_class(pod.spec().json()))
        .unwrap_or(PodQOSClass::BestEffort)
}

/// Whether the node must keep a pod under pressure: a static pod, or one of a system priority.
pub fn is_critical(pod: &Pod) -> bool {
    pod.spec().priority().unwrap_or(0) >= CRITICAL_PRIORITY || is_static(pod)
}

/// Whether a pod comes from a file on the node: the API has never stored it.
pub fn is_static(pod: &Pod) -> bool {
    pod.metadata().annotations().at(SOURCE_ANNOTATION) == "file"
        && pod.metadata().resource_version().is_empty()
}

/// The `oom_score_adj` of a container: the less of the machine's memory it requests, the sooner the
/// kernel kills it.
pub fn oom_score_adj(pod: &Pod, container: &ContainerSpec, machine_bytes: i64) -> i64 {
    let class = qos_class(pod);
    if class == PodQOSClass::Guaranteed || pod.spec().priority() > Some(CRITICAL_PRIORITY) {
        return -997;
    }
    if class == PodQOSClass::BestEffort {
        return 1000;
    }
    let request = amounts(container.resources().requests()).get("memory").copied().unwrap_or(0);
    (1000 - request.saturating_mul(1000) / machine_bytes.max(1)).clamp(3, 999)
}

/// The version of the machine's cgroups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CgroupVersion {
    /// A hierarchy for each controller.
    V1,
    /// The unified hierarchy.
    V2,
}

/// The limits of a cgroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Its weight when processors are scarce; 1024 a core.
    pub cpu_shares: i64,
    /// Processor time in each [`CPU_PERIOD_US`].
    pub cpu_quota_us: Option<i64>,
    pub memory_bytes: Option<i64>,
    /// Processes and threads.
    pub tasks: Option<i64>,
    /// Bytes of huge pages, by the kernel's name of their size: `2MB`.
    pub huge_pages: BTreeMap<String, i64>,
}

/// `2MB` for the resource `hugepages-2Mi`.
fn page_size(resource: &str) -> Option<String> {
    Some(resource.strip_prefix("hugepages-")?.replace('i', "B"))
}

impl Limits {
    /// The cgroup values of requests and limits.
    pub fn new(requests: &Amounts, limits: &Amounts) -> Self {
        let limit = |name: &str| limits.get(name).copied().filter(|amount| *amount > 0);
        let pages = |(name, bytes): (&String, &i64)| Some((page_size(name)?, *bytes));
        let cpu_request_milli = requests.get("cpu").copied().unwrap_or(0);
        Self {
            cpu_shares: (cpu_request_milli.saturating_mul(1024) / 1000)
                .clamp(SHARES_MIN, SHARES_MAX),
            cpu_quota_us: limit("cpu")
                .map(|milli| milli.saturating_mul(CPU_PERIOD_US / 1000).max(QUOTA_MIN_US)),
            memory_bytes: limit("memory"),
            tasks: None,
            huge_pages: limits.iter().filter_map(pages).collect(),
        }
    }

    /// The limits of a container. Where it has none, those of `spec.resources` apply. Without a CPU
    /// request, its CPU limit determines its shares.
    pub fn of_container(pod: &Pod, container: &ContainerSpec) -> Self {
        let mut limits = amounts(container.resources().limits());
        limits.extend(amounts(&inherited_limits(pod, container)));
        let mut requests = amounts(container.resources().requests());
        if let Some(cpu) = limits.get("cpu") {
            requests.entry("cpu".to_owned()).or_insert(*cpu);
        }
        Self::new(&requests, &limits)
    }

    /// The limits of a pod's cgroup. One container without a limit leaves the pod without it.
    pub fn of_pod(pod: &Pod) -> Self {
        let mut limits = Self::new(&pod_requests(pod), &pod_limits(pod));
        for container in containers::all(pod).filter(|container| container.role != Role::Ephemeral)
        {
            let own = Self::of_container(pod, container.spec);
            limits.cpu_quota_us = own.cpu_quota_us.and(limits.cpu_quota_us);
            limits.memory_bytes = own.memory_bytes.and(limits.memory_bytes);
        }
        limits
    }

    /// These limits without those that a container sets to 0, as in a legacy sandbox.
    #[must_use]
    pub fn lifted_by(mut self, container: &ContainerSpec) -> Self {
        if has_zero_limit(container, "cpu") {
            self.cpu_quota_us = None;
        }
        if has_zero_limit(container, "memory") {
            self.memory_bytes = None;
        }
        self
    }

    /// Adds a limit of 0 for each of these huge page resources that has no limit yet: the pages are
    /// for the pods that request them.
    #[must_use]
    pub fn denying_huge_pages<'a>(mut self, resources: impl IntoIterator<Item = &'a str>) -> Self {
        for size in resources.into_iter().filter_map(page_size) {
            self.huge_pages.entry(size).or_insert(0);
        }
        self
    }

    /// The larger of each limit: what a pod's cgroup must allow while its containers are resized.
    #[must_use]
    pub fn widened(&self, other: &Self) -> Self {
        let larger = |a: Option<i64>, b: Option<i64>| Some(a?.max(b?));
        Self {
            cpu_quota_us: larger(self.cpu_quota_us, other.cpu_quota_us),
            memory_bytes: larger(self.memory_bytes, other.memory_bytes),
            ..self.clone()
        }
    }

    /// Its shares as a weight of cgroup v2.
    pub fn cpu_weight(&self) -> i64 {
        1 + (self.cpu_shares - SHARES_MIN) * 9999 / (SHARES_MAX - SHARES_MIN)
    }

    /// The files of a cgroup and their contents. A file's name begins with its controller.
    pub fn files(&self, version: CgroupVersion) -> Vec<(String, String)> {
        let (unlimited, suffix) =
            if version == CgroupVersion::V1 { ("-1", "limit_in_bytes") } else { ("max", "max") };
        let shown = |limit: Option<i64>| {
            limit.map_or_else(|| unlimited.to_owned(), |limit| limit.to_string())
        };

        let cpu = match version {
            CgroupVersion::V1 => [
                ("shares", self.cpu_shares.to_string()),
                ("cfs_quota_us", shown(self.cpu_quota_us)),
            ],
            CgroupVersion::V2 => [
                ("weight", self.cpu_weight().to_string()),
                ("max", format!("{} {CPU_PERIOD_US}", shown(self.cpu_quota_us))),
            ],
        };

        let mut files = cpu.map(|(name, value)| (format!("cpu.{name}"), value)).to_vec();
        files.push((format!("memory.{suffix}"), shown(self.memory_bytes)));
        files.extend(self.tasks.map(|tasks| ("pids.max".to_owned(), tasks.to_string())));
        files.extend(
            self.huge_pages
                .iter()
                .map(|(size, bytes)| (format!("hugetlb.{size}.{suffix}"), bytes.to_string())),
        );
        files
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn a_container_without_a_request_weighs_the_pods_limit() {
        let pod = json!({"spec": {"resources": {"limits": {"cpu": "250m"}}}});
        for (container, shares) in
            [(json!({}), 256), (json!({"resources": {"requests": {"cpu": "0"}}}), 2)]
        {
            assert_eq!(
                Limits::of_container(Pod::of(&pod), ContainerSpec::of(&container)).cpu_shares,
                shares
            );
        }
    }

    #[test]
    fn a_pod_is_limited_to_the_peak_of_its_containers() {
        let cpu = |amount: &str| json!({"requests": {"cpu": amount}, "limits": {"cpu": amount}});
        let pod = json!({"spec": {
            "initContainers": [{"restartPolicy": "Always", "resources": cpu("100m")}, {"resources": cpu("900m")}],
            "containers": [{"resources": {"limits": {"cpu": "200m", "memory": "1Gi", "hugepages-2Mi": "2Mi"}}}],
        }});
        let shown = |version| {
            Limits::of_pod(Pod::of(&pod))
                .files(version)
                .iter()
                .map(|(f, v)| format!("{f}={v};"))
                .collect::<String>()
        };
        assert_eq!(
            shown(CgroupVersion::V1),
            "cpu.shares=1024;cpu.cfs_quota_us=100000;memory.limit_in_bytes=-1;hugetlb.2MB.limit_in_bytes=2097152;"
        );
        assert_eq!(
            shown(CgroupVersion::V2),
            "cpu.weight=39;cpu.max=100000 100000;memory.max=max;hugetlb.2MB.max=2097152;"
        );
    }
}
