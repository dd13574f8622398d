//! The next actions for a pod.

use api_types::View;
use api_types::core::{ContainerResizePolicy, Pod, RestartPolicy};
use planted_bugs::planted_panic;

use super::observed::{CRASH_BACKOFF_US, Instance, Observed, State, Target, doubled};
use super::progress::Progress;
use super::{fencing, resize};
use crate::spec::containers::{self, Container, Role};

/// Instances kept of each container: the last one, and the one for `kubectl logs --previous`.
const INSTANCES_KEPT: usize = 2;

/// The longest grace period: 68 years. The API takes any 64-bit number of seconds, which no time in
/// microseconds can hold.
const GRACE_MAX_S: i64 = i32::MAX as i64;

/// A task for the runtime or the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Set up the volumes.
    Mount,
    /// Stop earlier sandboxes, and run a new one.
    RunSandbox {
        /// Number of earlier sandboxes.
        attempt: u32,
    },
    /// Pull a container's image, start a new instance, and run its post-start hook.
    Start {
        /// Name of the container.
        name: String,
        /// Number of earlier instances.
        attempt: u32,
        /// The back-off after this instance, to be kept with it.
        backoff_us: i64,
    },
    /// Run the pre-stop hook of the sidecar of this id, which is stopped later.
    PreStop(String),
    /// Run an instance's pre-stop hook unless that has run, signal it, and kill it after the grace
    /// period.
    Stop {
        /// Id of the instance.
        id: String,
        /// The grace period.
        grace_s: i64,
        /// The message of the event.
        why: String,
        /// Whether it is to run again. The caller then adds the id to
        /// [`Observed::replaced`].
        replace: bool,
    },
    /// Give the running instance of this id the resources of the spec.
    Resize(String),
    /// Give an emptyDir in memory another size.
    ResizeVolume { name: String, bytes: i64 },
    /// Remove the instance of this id, with its logs.
    Remove(String),
    /// Remove the old sandbox of this id.
    RemoveSandbox(String),
    /// Give back network, volumes and cgroup. Logs stay until the pod is deleted.
    Release,
}

impl Action {
    /// What it works on.
    pub fn target(&self) -> Target {
        match self {
            Self::Mount | Self::RunSandbox { .. } | Self::Release => Target::Pod,
            Self::Start { name, .. } => Target::Container(name.clone()),
            Self::ResizeVolume { name, .. } => Target::Volume(name.clone()),
            Self::PreStop(id)
            | Self::Stop { id, .. }
            | Self::Resize(id)
            | Self::Remove(id)
            | Self::RemoveSandbox(id) => Target::Id(id.clone()),
        }
    }
}

/// The result of [`step`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Actions, each on a target of its own.
    pub actions: Vec<Action>,
    /// When a back-off or a grace period ends.
    pub again_at_us: Option<i64>,
}

/// Decides what to do next for a pod.
pub fn step(pod: &Pod, observed: &Observed, now_us: i64) -> Plan {
    planted_panic!("pod", pod.spec().containers().first().map_or("", |first| first.name()));
    let mut planner =
        Planner { progress: Progress::new(pod, observed), now_us, plan: Plan::default() };
    if planner.progress.outcome().is_some() || observed.suspend_grace_s.is_some() {
        planner.end();
    } else {
        planner.run();
        planner.resize_volumes();
        planner.collect_garbage();
    }
    planner.plan
}

/// Whether a pod starts no more containers: it has finished, is deleted, or the node ends it.
pub fn is_ending(pod: &Pod, observed: &Observed) -> bool {
    Progress::new(pod, observed).outcome().is_some()
}

/// The grace period of a pod's containers.
pub fn grace_s(pod: &Pod, observed: &Observed) -> i64 {
    let asked = pod
        .metadata()
        .deletion_grace_period_seconds()
        .or(pod.spec().termination_grace_period_seconds());
    let most_s = observed
        .kill
        .as_ref()
        .and_then(|kill| kill.grace_max_s)
        .or(observed.suspend_grace_s)
        .unwrap_or(GRACE_MAX_S);
    asked.unwrap_or(0).min(most_s).clamp(0, GRACE_MAX_S)
}

/// When a pod that started at `start_us` reaches its `activeDeadlineSeconds`.
pub fn active_deadline_us(pod: &Pod, start_us: i64) -> Option<i64> {
    let allowed_us = pod.spec().active_deadline_seconds()?.saturating_mul(1_000_000);
    Some(start_us.saturating_add(allowed_us))
}

struct Planner<'a> {
    progress: Progress<'a>,
    now_us: i64,
    plan: Plan,
}

impl Planner<'_> {
    /// Whether a time has come. If not, the plan asks to be made again then.
    fn is_due(&mut self, at_us: i64) -> bool {
        if at_us > self.now_us {
            self.plan.again_at_us =
                Some(self.plan.again_at_us.map_or(at_us, |other| other.min(at_us)));
        }
        at_us <= self.now_us
    }

    /// Whether a back-off is over. One that began in the future counts as over, because the clock
    /// was set back.
    fn has_passed(&mut self, backoff_us: i64, since_us: i64) -> bool {
        since_us > self.now_us || self.is_due(since_us + backoff_us)
    }

    /// Plans an action, unless its target is busy or backs off. Returns whether it was planned.
    fn propose(&mut self, action: Action) -> bool {
        let observed = self.progress.observed;
        let target = action.target();
        if observed.busy.contains(&target) {
            return false;
        }
        if let Some(failure) = observed.failures.get(&target)
            && !self.has_passed(failure.backoff_us, failure.at_us)
        {
            return false;
        }
        self.plan.actions.push(action);
        true
    }

    fn stop(&mut self, instance: &Instance, grace_s: i64) {
        self.propose(Action::Stop {
            id: instance.id.clone(),
            grace_s,
            why: format!("Stopping container {}", instance.name),
            replace: false,
        });
    }

    /// Stops all containers: the sidecars last, in the reverse order of their start. All pre-stop
    /// hooks run at once, since the other containers may wait for what a sidecar's hook does.
    fn end(&mut self) {
        let Progress { pod, observed, .. } = self.progress;
        let since_us = observed.ending_since_us.unwrap_or(self.now_us);
        let grace_s = grace_s(pod, observed);

        // The instances of the highest rank stop first.
        let sidecars: Vec<_> =
            self.progress.of_role(Role::Sidecar).map(|container| container.name).collect();
        let rank = |instance: &Instance| {
            sidecars.iter().position(|name| *name == instance.name).unwrap_or(usize::MAX)
        };
        let alive = || observed.instances.iter().filter(|instance| instance.alive());
        let highest_rank = alive().map(rank).max();
        let has_pre_stop_hook = |instance: &Instance| {
            containers::named(pod, &instance.name)
                .is_some_and(|container| container.spec.lifecycle().pre_stop().is_present())
        };

        for instance in alive() {
            if Some(rank(instance)) == highest_rank || self.is_due(since_us + grace_s * 1_000_000) {
                let elapsed_s = (self.now_us - since_us) / 1_000_000;
                self.stop(instance, (grace_s - elapsed_s).min(grace_s).max(0));
            } else if !observed.pre_stopped.contains(&instance.id) && has_pre_stop_hook(instance) {
                self.propose(Action::PreStop(instance.id.clone()));
            }
        }

        let is_anything_alive = highest_rank.is_some();
        if !is_anything_alive
            && observed.busy.is_empty()
            && !observed.released
            && self.progress.outcome().is_some()
        {
            self.propose(Action::Release);
        }
    }

    /// Maintains the instances of the present run and stops all others. Once those have ended,
    /// takes the next step: the volumes, the sandbox, or a container.
    fn run(&mut self) {
        let Progress { pod, observed, .. } = self.progress;
        let mut has_leftovers = false;
        for instance in observed.instances.iter().filter(|instance| instance.alive()) {
            let current = observed.sandbox().is_some() && self.progress.is_current(instance);
            match containers::named(pod, &instance.name) {
                Some(container) if current && instance.state == State::Running => {
                    self.maintain(container, instance)
                }
                Some(container) if self.outlives_sandbox(container, instance) => {
                    has_leftovers = true;
                    self.propose(Action::Stop {
                        id: instance.id.clone(),
                        grace_s: grace_s(pod, observed),
                        why: format!("Stopping container {}", instance.name),
                        replace: true,
                    });
                }
                _ => {
                    has_leftovers = true;
                    let is_reset = self.progress.superseded(instance);
                    self.stop(instance, if is_reset { 0 } else { grace_s(pod, observed) });
                }
            }
        }

        if has_leftovers || observed.starting.is_some() || observed.busy.contains(&Target::Pod) {
            return;
        }
        if observed.fencing.is_some_and(|answer| !fencing::is_announced(pod, answer)) {
            return;
        }

        if !observed.mounted {
            self.propose(Action::Mount);
        } else if observed.sandbox().is_none() {
            let attempt = observed.sandboxes.first().map_or(0, |last| last.attempt + 1);
            self.propose(Action::RunSandbox { attempt });
        } else {
            self.start_next();
        }
    }

    /// Whether an instance has lost its sandbox, and is to run again in the next one. A program
    /// that exits with 0 at its stop signal has not done its work.
    fn outlives_sandbox(&self, container: Container<'_>, instance: &Instance) -> bool {
        let Progress { pod, observed, .. } = self.progress;
        observed.sandbox().is_none()
            && container.role == Role::App
            && container.restart_policy(pod) != Some(RestartPolicy::Never)
            && !self.progress.superseded(instance)
    }

    /// Restarts or resizes a running instance that is unhealthy, or differs from its spec.
    fn maintain(&mut self, container: Container<'_>, instance: &Instance) {
        let Progress { pod, observed, .. } = self.progress;
        let id = instance.id.clone();
        let name = container.name;
        let grace_s = grace_s(pod, observed);

        let resize_needs_restart = |policy: &ContainerResizePolicy| {
            policy.restart_policy() == "RestartContainer"
                && resize::differs_in(policy.resource_name(), pod, container.spec, instance)
        };
        // An init container runs to its end, and a sidecar until it has started, whatever image the
        // spec names by then.
        let follows_image = container.role == Role::App
            || (container.role == Role::Sidecar && instance.health.started);
        let why = |what: &str, restarts: bool| match container.role {
            Role::App if restarts => format!("Container {name} {what}, will be restarted"),
            Role::App | Role::Ephemeral => format!("Container {name} {what}"),
            Role::Init | Role::Sidecar => format!("Init container {name} {what}"),
        };

        if follows_image && instance.image != container.spec.image() {
            self.propose(Action::Stop {
                id,
                grace_s,
                why: why("definition changed", true),
                replace: true,
            });
        } else if let Some(probe) = instance.health.failed {
            let own_s = container.spec.get(probe.field()).termination_grace_period_seconds();
            let grace_s = own_s.map_or(grace_s, |own_s| own_s.clamp(0, GRACE_MAX_S));
            let what = format!("failed {} probe", probe.field().name().trim_end_matches("Probe"));
            let why = why(&what, container.restart_policy(pod) != Some(RestartPolicy::Never));
            self.propose(Action::Stop { id, grace_s, why, replace: false });
        } else if container.spec.resize_policy().iter().any(resize_needs_restart) {
            let why = format!("Container {name} resize requires restart");
            self.propose(Action::Stop { id, grace_s, why, replace: true });
        } else if resize::differs(pod, container.spec, instance)
            && !resize::waits_for_volume(pod, observed, container.spec, instance)
        {
            self.propose(Action::Resize(id));
        }
    }

    /// Resizes the volume whose turn it is.
    fn resize_volumes(&mut self) {
        let Progress { pod, observed, .. } = self.progress;
        for resize::VolumeResize { name, bytes, .. } in resize::of_volumes(pod, observed) {
            let action = Action::ResizeVolume { name: name.to_owned(), bytes };
            if resize::in_progress(pod, observed) == Some(action.target()) {
                self.propose(action);
            }
        }
    }

    /// Starts one container. They start in order, so that a post-start hook holds back those that
    /// follow.
    fn start_next(&mut self) {
        let pending = self.progress.pending_init();
        for container in containers::all(self.progress.pod) {
            let place = pending.iter().position(|waiting| waiting.name == container.name);
            let its_turn = match container.role {
                Role::Init => place == Some(0),
                Role::Sidecar => place.is_none_or(|place| place == 0),
                Role::App => pending.is_empty(),
                Role::Ephemeral => true,
            };
            if its_turn && self.start(container) {
                return;
            }
        }
    }

    /// Plans a container's next instance, if one is due. Returns whether it was planned.
    fn start(&mut self, container: Container<'_>) -> bool {
        let name = container.name.to_owned();
        let instances = &self.progress.observed.instances;
        if instances
            .iter()
            .any(|instance| instance.name == name && instance.state == State::Created)
        {
            return false;
        }
        let Some(last) = self.progress.latest(container) else {
            return self.propose(Action::Start { name, attempt: 0, backoff_us: 0 });
        };

        let backoff_us = self.progress.backoff_us(container, last);
        let runs_again = last.state == State::Exited
            && (container.role == Role::Init || self.progress.restarts(container, last))
            && !self.progress.awaits_restart_all(container, last);
        if !runs_again || !self.has_passed(backoff_us, last.finished_us) {
            return false;
        }
        self.propose(Action::Start {
            name,
            attempt: last.attempt + 1,
            backoff_us: doubled(backoff_us, CRASH_BACKOFF_US),
        })
    }

    fn collect_garbage(&mut self) {
        let observed = self.progress.observed;
        for instance in &observed.instances {
            let garbage = match instance.state {
                // An agent ended between creating and starting it.
                State::Created => observed.starting.is_none(),
                State::Exited => observed
                    .history(&instance.name)
                    .skip(INSTANCES_KEPT)
                    .any(|old| old.id == instance.id),
                State::Running | State::Unknown => false,
            };
            if garbage {
                self.propose(Action::Remove(instance.id.clone()));
            }
        }

        for sandbox in observed.sandboxes.iter().skip(1) {
            if observed.instances.iter().all(|instance| instance.sandbox_id != sandbox.id) {
                self.propose(Action::RemoveSandbox(sandbox.id.clone()));
            }
        }
    }
}
