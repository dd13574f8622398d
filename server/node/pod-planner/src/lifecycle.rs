//! The lifecycle of a pod on a node: starts, restarts with backoff, and stops of its containers.

use planted_bugs::planted_panic;

use crate::pod::{Container, Pod};

/// The first backoff of a crashed container; it doubles with each restart, as the kubelet's.
const BACKOFF_MIN_US: i64 = 10_000_000;
/// The longest backoff, as the kubelet's.
const BACKOFF_MAX_US: i64 = 300_000_000;
/// A container that ran for this time starts again without backoff, as with the kubelet.
const BACKOFF_RESET_US: i64 = 600_000_000;
/// The grace period of a deletion without one: Kubernetes' default.
const GRACE_DEFAULT_S: i64 = 30;

/// A task for the container runtime or the API client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Start a container.
    Start {
        /// Name of the container.
        container: String,
        /// Number of earlier restarts.
        attempt: u32,
    },
    /// Stop a container: SIGTERM, then SIGKILL after the grace period.
    Stop {
        /// Name of the container.
        container: String,
        /// The grace period, seconds.
        grace_s: i64,
    },
    /// Remove the pod from the API: delete it with grace period 0 and its UID as a precondition.
    Remove,
}

/// An observation of the container runtime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Observation {
    /// The pod's network is up.
    Networked {
        /// Address of the pod.
        ip: String,
    },
    /// A container has started.
    Started {
        /// Name of the container.
        container: String,
    },
    /// A container's readiness changed.
    Ready {
        /// Name of the container.
        container: String,
        /// Whether it is ready.
        ready: bool,
    },
    /// A container has ended.
    Exited {
        /// Name of the container.
        container: String,
        /// Its exit code.
        exit_code: i32,
    },
}

/// The state of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerState {
    /// Not started yet.
    Waiting,
    /// The runtime is starting it.
    Starting,
    /// It runs.
    Running {
        /// When it started, microseconds since the Unix epoch.
        since_us: i64,
        /// Whether its readiness probe succeeds.
        ready: bool,
    },
    /// It has ended.
    Exited {
        /// Its exit code.
        exit_code: i32,
        /// When it started.
        since_us: i64,
        /// When it ended.
        at_us: i64,
    },
}

/// The run of a container, with its restarts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerRun {
    /// Its name.
    pub name: String,
    /// Its image.
    pub image: String,
    /// Its current state.
    pub state: ContainerState,
    /// Number of restarts.
    pub restarts: u32,
    /// The backoff before its next start.
    pub backoff_us: i64,
    /// The last termination: exit code, start and end.
    pub last: Option<(i32, i64, i64)>,
    stopping: bool,
}

/// The run of a pod on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodRun {
    /// Its address, once it has one.
    pub ip: Option<String>,
    /// When this node accepted it, microseconds since the Unix epoch.
    pub started_us: i64,
    /// Init containers, in order.
    pub init: Vec<ContainerRun>,
    /// Containers.
    pub containers: Vec<ContainerRun>,
    removed: bool,
}

/// The result of [`PodRun::step`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// Actions to carry out.
    pub actions: Vec<Action>,
    /// When to call it again even without an observation.
    pub again_at_us: Option<i64>,
}

impl ContainerRun {
    fn new(container: &Container, restarts: u32) -> Self {
        Self {
            name: container.name.clone(),
            image: container.image.clone(),
            state: ContainerState::Waiting,
            restarts,
            backoff_us: 0,
            last: None,
            stopping: false,
        }
    }

    fn active(&self) -> bool {
        matches!(self.state, ContainerState::Starting | ContainerState::Running { .. })
    }

    /// Whether it terminated with exit code 0.
    pub fn succeeded(&self) -> bool {
        matches!(self.state, ContainerState::Exited { exit_code: 0, .. })
    }

    /// Whether it waits for its restart after a crash.
    pub fn backing_off(&self) -> bool {
        self.backoff_us > 0 && matches!(self.state, ContainerState::Exited { .. })
    }
}

impl PodRun {
    /// Accepts a pod. Restart counts are taken over from its status, in case the agent restarted.
    pub fn new(pod: &Pod, now_us: i64) -> Self {
        let restarts =
            |name: &str| pod.status.container_statuses.iter().find(|s| s.name == name).map_or(0, |s| s.restart_count);
        Self {
            ip: pod.status.pod_ip.clone(),
            started_us: now_us,
            init: pod.spec.init_containers.iter().map(|c| ContainerRun::new(c, 0)).collect(),
            containers: pod.spec.containers.iter().map(|c| ContainerRun::new(c, restarts(&c.name))).collect(),
            removed: false,
        }
    }

    /// Applies an observation.
    pub fn observe(&mut self, observation: Observation, now_us: i64) {
        let name = match &observation {
            Observation::Networked { ip } => {
                self.ip = Some(ip.clone());
                return;
            }
            Observation::Started { container }
            | Observation::Ready { container, .. }
            | Observation::Exited { container, .. } => container.clone(),
        };
        let Some(run) = self.init.iter_mut().chain(&mut self.containers).find(|run| run.name == name) else { return };
        match observation {
            Observation::Networked { .. } => {}
            Observation::Started { .. } => run.state = ContainerState::Running { since_us: now_us, ready: false },
            Observation::Ready { ready: now, .. } => {
                if let ContainerState::Running { ready, .. } = &mut run.state {
                    *ready = now;
                }
            }
            Observation::Exited { exit_code, .. } => {
                let since_us = match run.state {
                    ContainerState::Running { since_us, .. } => since_us,
                    _ => now_us,
                };
                if now_us - since_us >= BACKOFF_RESET_US {
                    run.backoff_us = 0;
                }
                run.state = ContainerState::Exited { exit_code, since_us, at_us: now_us };
            }
        }
    }

    /// Decides on the next actions.
    pub fn step(&mut self, pod: &Pod, now_us: i64) -> Step {
        planted_panic!("pod", pod.spec.containers.first().map_or("", |first| &first.name));
        let mut step = Step::default();
        if pod.deleting() {
            self.stop_all(pod, &mut step);
            return step;
        }
        if pod.finished() || self.ip.is_none() {
            return step;
        }
        for (run, container) in self.init.iter_mut().zip(&pod.spec.init_containers) {
            let sidecar = container.restart_policy.as_deref() == Some("Always");
            if !sidecar && run.succeeded() {
                continue;
            }
            let again = sidecar || pod.spec.restart_policy != "Never";
            advance(run, now_us, |_| again, &mut step);
            let passed = sidecar && matches!(run.state, ContainerState::Running { .. });
            if !passed {
                return step;
            }
        }
        for run in &mut self.containers {
            advance(run, now_us, |code| pod.restarts_after(code), &mut step);
        }
        step
    }

    fn stop_all(&mut self, pod: &Pod, step: &mut Step) {
        let grace_s = pod.metadata.deletion_grace_period_seconds.unwrap_or(GRACE_DEFAULT_S);
        let mut all_ended = true;
        for run in self.init.iter_mut().chain(&mut self.containers) {
            if !run.active() {
                continue;
            }
            all_ended = false;
            if !run.stopping {
                run.stopping = true;
                step.actions.push(Action::Stop { container: run.name.clone(), grace_s });
            }
        }
        if all_ended && !self.removed {
            self.removed = true;
            step.actions.push(Action::Remove);
        }
    }

    /// Reports that the removal from the API failed: the next step tries again.
    pub fn removal_failed(&mut self) {
        self.removed = false;
    }

    /// The pod's `status.phase`.
    pub fn phase(&self, pod: &Pod) -> &'static str {
        match pod.status.phase.as_str() {
            "Succeeded" => return "Succeeded",
            "Failed" => return "Failed",
            _ => {}
        }
        let init_failed = pod.spec.restart_policy == "Never"
            && self
                .init
                .iter()
                .any(|run| matches!(run.state, ContainerState::Exited { exit_code, .. } if exit_code != 0));
        if init_failed {
            return "Failed";
        }
        let ended = |run: &ContainerRun| match run.state {
            ContainerState::Exited { exit_code, .. } => {
                Some(exit_code).filter(|code| !pod.restarts_after(*code) || pod.deleting())
            }
            _ => None,
        };
        let codes: Vec<i32> = self.containers.iter().filter_map(ended).collect();
        if !self.containers.is_empty() && codes.len() == self.containers.len() {
            return if codes.iter().all(|code| *code == 0) { "Succeeded" } else { "Failed" };
        }
        let started =
            self.containers.iter().any(|run| !matches!(run.state, ContainerState::Waiting | ContainerState::Starting));
        if started { "Running" } else { "Pending" }
    }
}

/// Starts a container that is waiting, or one that terminated and may restart, after its backoff.
fn advance(run: &mut ContainerRun, now_us: i64, restarts_after: impl Fn(i32) -> bool, step: &mut Step) {
    match run.state {
        ContainerState::Waiting => {
            run.state = ContainerState::Starting;
            step.actions.push(Action::Start { container: run.name.clone(), attempt: run.restarts });
        }
        ContainerState::Exited { exit_code, since_us, at_us } if restarts_after(exit_code) => {
            let due_us = at_us + run.backoff_us;
            if now_us < due_us {
                step.again_at_us = Some(step.again_at_us.map_or(due_us, |at| at.min(due_us)));
                return;
            }
            run.last = Some((exit_code, since_us, at_us));
            run.restarts += 1;
            run.backoff_us = (run.backoff_us * 2).clamp(BACKOFF_MIN_US, BACKOFF_MAX_US);
            run.state = ContainerState::Starting;
            step.actions.push(Action::Start { container: run.name.clone(), attempt: run.restarts });
        }
        _ => {}
    }
}
