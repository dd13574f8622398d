//! The observed state of a pod on its node.

use std::collections::{BTreeMap, BTreeSet};

use api_kinds::pod::requests::ResourceList;
use api_types::View;
use api_types::core::{
    ContainerStateTerminated, ContainerUser, Pod, PodStatus, ResourceRequirements, Signal,
};

use super::probe::Health;
use super::resize::MemoryVolume;
use crate::spec::containers::{self, ContainerSpec, Role};
use crate::spec::limits::Limits;

/// The exit code that Kubernetes reports for a container whose end nobody saw.
const LOST_EXIT_CODE: i32 = 137;
/// The first and the longest back-off of crashes and image pulls, as the kubelet's.
pub(super) const CRASH_BACKOFF_US: (i64, i64) = (10_000_000, 300_000_000);
/// The first and the longest back-off of other failures, which mostly end when a missing object is
/// created.
const RETRY_BACKOFF_US: (i64, i64) = (250_000, 8_000_000);

/// The next back-off, within the first and the longest one.
pub(super) fn doubled(backoff_us: i64, (first_us, longest_us): (i64, i64)) -> i64 {
    backoff_us.saturating_mul(2).clamp(first_us, longest_us)
}

/// What the runtime, the probes and the agent's own tasks say of a pod.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// Its sandboxes, the newest first.
    pub sandboxes: Vec<Sandbox>,
    /// The instances of its containers, the newest first.
    pub instances: Vec<Instance>,
    /// Whether its volumes are set up.
    pub mounted: bool,
    /// Those of them that are emptyDirs in memory, by name.
    pub memory_volumes: BTreeMap<String, MemoryVolume>,
    /// Whether it has ended, and its network, volumes and cgroup are given back.
    pub released: bool,
    /// The targets that have an action under way.
    pub busy: BTreeSet<Target>,
    /// The container that is being started, until its post-start hook has ended. The status shows
    /// it as waiting until then.
    pub starting: Option<String>,
    /// The ids of the instances whose pre-stop hook has run ahead of their stop.
    pub pre_stopped: BTreeSet<String>,
    /// The ids of the instances whose stop has succeeded.
    pub stopped: BTreeSet<String>,
    /// The ids of the instances that were stopped to run again, with a changed spec or in a new
    /// sandbox. They restart whatever their exit code.
    pub replaced: BTreeSet<String>,
    /// The last action of each target, where it failed.
    pub failures: BTreeMap<Target, Failure>,
    /// Why the node ends the pod, if it does.
    pub kill: Option<Kill>,
    /// Set when the containers stop until the next boot, and the pod stays. It is their longest
    /// grace period.
    pub suspend_grace_s: Option<i64>,
    /// When the pod began to end: its containers share one grace period.
    pub ending_since_us: Option<i64>,
    /// The node's answer, if the pod asks for a failover.
    pub fencing: Option<Fencing>,
}

/// Whether the node stops a pod when it cannot renew its Lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fencing {
    /// It does.
    Promised,
    /// It cannot, for this reason.
    Refused(&'static str),
}

/// What an action works on. Actions on different targets run at the same time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// Volumes and sandbox.
    Pod,
    /// The next instance of the container of this name.
    Container(String),
    /// The instance or old sandbox of this id.
    Id(String),
    /// The size of the volume of this name.
    Volume(String),
}

/// A failed action.
#[derive(Clone, Debug, Default)]
pub struct Failure {
    /// The reason that the status shows: `ErrImagePull` …
    pub reason: &'static str,
    pub message: String,
    pub at_us: i64,
    /// How long after that it is tried again.
    pub backoff_us: i64,
}

/// The node's decision to fail a pod: rejection, eviction, its deadline, shutdown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kill {
    /// `status.reason`.
    pub reason: String,
    /// `status.message`.
    pub message: String,
    /// An upper limit on the pod's grace period.
    pub grace_max_s: Option<i64>,
    /// Whether the pod is not to blame, and gets the condition `DisruptionTarget`.
    pub disruption: bool,
    /// Whether the node has refused to admit the pod. Its status then lists no containers.
    pub is_rejection: bool,
}

impl Kill {
    /// A failure that the pod is to blame for, with its full grace period.
    pub fn new(reason: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            message: message.into(),
            grace_max_s: None,
            disruption: false,
            is_rejection: false,
        }
    }

    /// The failure of a pod that the node does not admit.
    pub fn rejection(reason: impl Into<String>, message: impl std::fmt::Display) -> Self {
        Self { is_rejection: true, ..Self::new(reason, format!("Pod was rejected: {message}")) }
    }

    /// The failure of a pod that makes room for a critical one.
    pub fn preemption() -> Self {
        Self {
            disruption: true,
            ..Self::new("Preempting", "Preempted in order to admit critical pod")
        }
    }

    /// The failure of a pod that has reached its `activeDeadlineSeconds`.
    pub fn deadline_exceeded() -> Self {
        Self::new(
            "DeadlineExceeded",
            "Pod was active on the node longer than the specified deadline",
        )
    }
}

/// A sandbox: the namespaces that a pod's containers share.
#[derive(Clone, Debug, Default)]
pub struct Sandbox {
    /// The runtime's id.
    pub id: String,
    /// Number of earlier sandboxes.
    pub attempt: u32,
    /// Whether its pause process runs.
    pub ready: bool,
    pub ips: Vec<String>,
    /// Whether an agent of 0.6.0 or earlier, or a kubelet, has created it. Its pod keeps the rules
    /// that it may depend on, until its next sandbox: a container's limit of 0 lifts the pod's
    /// limit, and the addresses are in the runtime's order.
    pub is_legacy: bool,
}

impl Sandbox {
    /// Takes the first address of each family, that of the node's address first. A network plugin
    /// may assign more, and the API refuses a status with them.
    pub fn set_ips(&mut self, mut ips: Vec<String>, node_ip: &str) {
        let is_v6 = |ip: &str| ip.contains(':');
        let mut families = BTreeSet::new();
        ips.retain(|ip| families.insert(is_v6(ip)));
        if !self.is_legacy {
            ips.sort_by_key(|ip| is_v6(ip) != is_v6(node_ip));
        }
        self.ips = ips;
    }
}

/// The state of an instance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// Created, not started.
    #[default]
    Created,
    Running,
    Exited,
    /// The runtime has lost track of it: it may run.
    Unknown,
}

/// One run of a container. A restart is a new instance.
#[derive(Clone, Debug, Default)]
pub struct Instance {
    /// The runtime's id.
    pub id: String,
    /// The id of its sandbox; empty when only the pod's status knows of it.
    pub sandbox_id: String,
    /// Name of the container.
    pub name: String,
    /// Number of earlier instances.
    pub attempt: u32,
    pub state: State,
    pub created_us: i64,
    /// When it started; 0 if it never did.
    pub started_us: i64,
    pub finished_us: i64,
    pub exit_code: i32,
    /// Why it ended: `Completed`, `OOMKilled` …
    pub reason: String,
    /// Its termination message.
    pub message: String,
    /// The image that the spec named when it was created.
    pub image: String,
    /// The digest of that image.
    pub image_id: String,
    /// The user and groups that it started with, where the runtime tells them.
    pub user: Option<ContainerUser>,
    /// The signal that stops it, where the runtime tells it.
    pub stop_signal: Option<Signal>,
    /// How long after its end the next instance starts.
    pub backoff_us: i64,
    /// The requests and limits in force, where they are known.
    pub resources: Option<ResourceRequirements>,
    /// The limits in force that it inherits from its pod's `spec.resources`, where they are known.
    pub inherited_limits: Option<ResourceList>,
    /// What its probes say.
    pub health: Health,
}

impl Instance {
    /// The requests and limits in force; absent where they are not known.
    pub fn resources(&self) -> &ResourceRequirements {
        self.resources.as_ref().unwrap_or(ResourceRequirements::absent())
    }

    /// Whether it may have processes.
    pub fn alive(&self) -> bool {
        matches!(self.state, State::Running | State::Unknown)
    }
}

impl Observed {
    /// The sandbox in which containers can start.
    pub fn sandbox(&self) -> Option<&Sandbox> {
        self.sandboxes.first().filter(|sandbox| sandbox.ready)
    }

    /// The pod's first address; empty while it has none.
    pub fn ip(&self) -> &str {
        self.sandbox().and_then(|sandbox| sandbox.ips.first()).map_or("", String::as_str)
    }

    /// The limits of the pod's cgroup in its current sandbox.
    pub fn pod_limits(&self, pod: &Pod) -> Limits {
        let limits = Limits::of_pod(pod);
        if !self.has_legacy_sandbox() {
            return limits;
        }
        containers::all(pod).fold(limits, |limits, container| limits.lifted_by(container.spec))
    }

    /// The limits of a container in the pod's current sandbox.
    pub fn container_limits(&self, pod: &Pod, container: &ContainerSpec) -> Limits {
        let limits = Limits::of_container(pod, container);
        if self.has_legacy_sandbox() { limits.lifted_by(container) } else { limits }
    }

    /// A sandbox that has stopped counts too, because its containers may still run.
    fn has_legacy_sandbox(&self) -> bool {
        self.sandboxes.first().is_some_and(|sandbox| sandbox.is_legacy)
    }

    /// Records a failed action, which backs off longer than the last time.
    pub fn fail(&mut self, target: Target, reason: &'static str, message: String, at_us: i64) {
        let failure = self.failures.entry(target).or_default();
        let range = if reason == "ErrImagePull" { CRASH_BACKOFF_US } else { RETRY_BACKOFF_US };
        let backoff_us = doubled(failure.backoff_us, range);
        *failure = Failure { reason, message, at_us, backoff_us };
    }

    /// Records a stop that the runtime has confirmed. A second one counts as a failure, which is
    /// returned: containerd goes on listing an instance as running when it cannot store its exit.
    pub fn confirm_stop(&mut self, id: String, at_us: i64) -> Option<&Failure> {
        let target = Target::Id(id.clone());
        self.stopped.retain(|id| self.instances.iter().any(|instance| instance.id == *id));
        if self.stopped.insert(id) {
            self.failures.remove(&target);
        } else {
            let message =
                "the runtime has stopped a container, and still lists it as running".to_owned();
            self.fail(target.clone(), "FailedKillPod", message, at_us);
        }
        self.failures.get(&target)
    }

    /// The instances of a container that were started, the newest first.
    pub fn history<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Instance> {
        self.instances
            .iter()
            .filter(move |instance| instance.name == name && instance.state != State::Created)
    }

    /// Adds the instances that `status` knows and the runtime has lost, so that a container that
    /// must run only once does not run again. Also restores [`Self::replaced`] after a restart of
    /// the agent.
    pub fn recall(&mut self, pod: &Pod, status: &PodStatus) {
        for container in containers::all(pod) {
            let Some(entry) = container.status(status) else { continue };
            let Some((_, id)) = entry.container_id().split_once("://") else { continue };
            let is_waiting = entry.state().waiting().is_present();
            let state = if is_waiting { entry.last_state() } else { entry.state() };
            let end = state.terminated();

            // It has exited with 0 and still waits, so it was stopped to run again.
            if is_waiting && container.role == Role::App && end.exit_code() == Some(0) {
                self.replaced.insert(id.to_owned());
            }
            if self.history(container.name).next().is_some() {
                continue;
            }

            self.instances.push(Instance {
                id: id.to_owned(),
                name: container.name.to_owned(),
                attempt: entry.restart_count().unwrap_or(0).try_into().unwrap_or(0),
                state: State::Exited,
                started_us: end.started_at().us().unwrap_or(0),
                finished_us: end.finished_at().us().unwrap_or(0),
                exit_code: end
                    .exit_code()
                    .and_then(|code| code.try_into().ok())
                    .unwrap_or(LOST_EXIT_CODE),
                reason: end
                    .text(ContainerStateTerminated::REASON)
                    .unwrap_or("ContainerStatusUnknown")
                    .to_owned(),
                message: end.message().to_owned(),
                image: container.spec.image().to_owned(),
                image_id: entry.image_id().to_owned(),
                user: entry.user().present().cloned(),
                stop_signal: entry.stop_signal(),
                ..Instance::default()
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn a_sandbox_has_one_address_of_each_family_the_nodes_first() {
        for (is_legacy, node_ip, expected) in [
            (false, "192.0.2.1", ["10.0.0.1", "fd00::1"]),
            (false, "2001:db8::1", ["fd00::1", "10.0.0.1"]),
            (true, "192.0.2.1", ["fd00::1", "10.0.0.1"]),
        ] {
            let mut sandbox = Sandbox { is_legacy, ..Sandbox::default() };
            let ips = ["fd00::1", "10.0.0.1", "fd00::2", "10.0.0.2"];
            sandbox.set_ips(ips.map(str::to_owned).to_vec(), node_ip);
            assert_eq!(sandbox.ips, expected, "{is_legacy} {node_ip}");
        }
    }

    #[test]
    fn a_limit_of_zero_lifts_the_pods_only_in_a_legacy_sandbox() {
        let pod = json!({"spec": {
            "resources": {"limits": {"cpu": "1", "memory": "32Mi"}},
            "containers": [{"name": "a", "resources": {"limits": {"memory": "0"}}}, {"name": "b"}],
        }});
        let pod = Pod::of(&pod);
        let limited = Some(32 << 20);
        let sandbox = |is_legacy| Sandbox { is_legacy, ready: true, ..Sandbox::default() };
        for (sandboxes, expected) in [
            (vec![], limited),
            (vec![sandbox(false)], limited),
            (vec![sandbox(true)], None),
            (vec![sandbox(false), sandbox(true)], limited),
        ] {
            let observed = Observed { sandboxes, ..Observed::default() };
            let of =
                |name| observed.container_limits(pod, containers::named(pod, name).unwrap().spec);
            assert_eq!(observed.pod_limits(pod).memory_bytes, expected);
            assert_eq!(observed.pod_limits(pod).cpu_quota_us, Some(100_000));
            assert_eq!(of("a").memory_bytes, expected);
            assert_eq!(of("b").memory_bytes, limited);
        }
    }
}
