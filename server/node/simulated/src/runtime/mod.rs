//! The simulated container runtime of one pod: it carries out the actions of the pod planner by
//! timers. The caller passes the time.

use std::time::{Duration, Instant};

use api_types::View;
use api_types::core::{Pod, PodStatus, RestartPolicy};
use trireme_pod_planner::spec::containers::{self, Container, Role};
use trireme_pod_planner::sync::{
    self, Action, Failure, Instance, Kill, Observed, Sandbox, State, Target, report,
};

use crate::behaviour::PodScript;
use crate::manifest::{exit_code, is_missing};

/// The runtime's name, the scheme of the ids of containers and images.
const NAME: &str = "simulated";
/// The id of a pod's only sandbox.
const SANDBOX: &str = "0";
/// How long a container keeps running with its old image: a kubelet, too, needs seconds to stop it
/// and to report that.
const IMAGE_CHANGE: Duration = Duration::from_secs(3);
/// The time between two pulls of a missing image: the kubelet's longest back-off.
const PULL_BACKOFF_US: i64 = 300_000_000;
/// The most plans in one call of `advance`. Each starts one container, and a pod with thousands
/// must not hold up the others.
const PLANS_MAX: usize = 64;
/// The exit codes after SIGKILL and SIGTERM: 128 and the signal's number.
const KILLED: i32 = 137;
const TERMINATED: i32 = 143;

/// The present time on both clocks: timers must not follow the wall clock's jumps.
#[derive(Clone, Copy)]
pub(crate) struct Now {
    pub instant: Instant,
    pub us: i64,
}

/// What happens to an instance when a timer fires.
#[derive(Clone, Copy)]
enum Event {
    Started,
    Ready,
    Exited(i32),
}

struct Timer {
    at: Instant,
    id: String,
    event: Event,
}

pub(crate) struct Runtime {
    pod: Pod,
    script: PodScript,
    observed: Observed,
    /// When the node accepted the pod. `startTime` is truncated to seconds, so it is used only for
    /// an adopted pod.
    accepted_us: Option<i64>,
    /// In the order in which they fire.
    timers: Vec<Timer>,
    /// When and with which code the containers exit, once the pod has begun to end.
    end: Option<(Instant, i32)>,
}

impl Runtime {
    /// The runtime of a pod. Its volumes and its sandbox are there at once.
    pub fn new(pod: Pod, script: PodScript, ip: String) -> Self {
        let sandbox =
            Sandbox { id: SANDBOX.to_owned(), ready: true, ips: vec![ip], ..Sandbox::default() };
        let observed = Observed { mounted: true, sandboxes: vec![sandbox], ..Observed::default() };
        Self { pod, script, observed, accepted_us: None, timers: Vec::new(), end: None }
    }

    /// Takes over the containers that an earlier process has reported, as real ones outlive their
    /// agent.
    pub fn adopt(&mut self, status: &PodStatus, now: Now) {
        let pod = self.pod.clone();
        for container in containers::all(&pod) {
            let Some(entry) = container.status(status) else { continue };
            let attempt =
                entry.restart_count().and_then(|count| u32::try_from(count).ok()).unwrap_or(0);
            // While a container waits, its restart count still refers to its last instance.
            let is_waiting = entry.state().waiting().is_present();
            let last_attempt = if is_waiting { Some(attempt) } else { attempt.checked_sub(1) };

            let states = [(entry.last_state(), last_attempt), (entry.state(), Some(attempt))];
            for (state, attempt) in states {
                let Some(attempt) = attempt else { continue };
                let mut instance = self.instance(container, attempt, entry.image());
                if let Some(running) = state.running().present() {
                    start(&mut instance, running.started_at().us().unwrap_or(now.us));
                    instance.health.ready = entry.ready() == Some(true);
                    self.schedule_run(container, &instance.id, now.instant);
                } else if let Some(ended) = state.terminated().present() {
                    let code =
                        ended.exit_code().and_then(|code| code.try_into().ok()).unwrap_or(KILLED);
                    start(&mut instance, ended.started_at().us().unwrap_or(now.us));
                    exit(&mut instance, code, ended.finished_at().us().unwrap_or(now.us));
                } else {
                    continue;
                }
                self.add(instance);
            }
        }
    }

    pub fn pod(&self) -> &Pod {
        &self.pod
    }

    /// Takes a version of the pod, unless a newer one is known: the response to a write can
    /// overtake the watch.
    pub fn update(&mut self, pod: Pod) {
        let version = |pod: &Pod| pod.metadata().resource_version().parse::<u64>().ok();
        if version(&pod) < version(&self.pod) {
            return;
        }
        if !self.observed.failures.is_empty() && pod.spec() != self.pod.spec() {
            self.observed.failures.clear();
        }
        self.pod = pod;
    }

    /// Whether the pod is deleted, and nothing of it runs.
    pub fn is_over(&self) -> bool {
        self.observed.released && self.is_deleted()
    }

    /// The node's part of the pod's status.
    pub fn status(&self, host_ip: &str, now_us: i64) -> PodStatus {
        let context = report::Context {
            previous: self.pod.status(),
            host_ip,
            runtime: NAME,
            resize_pending: None,
            now_us,
        };
        report::status(&self.pod, &self.observed, context)
    }

    /// Fires the timers that are due, and does what the planner decides. Returns when to call it
    /// again.
    pub fn advance(&mut self, now: Now) -> Option<Instant> {
        let due = self.timers.partition_point(|timer| timer.at <= now.instant);
        for Timer { id, event, .. } in self.timers.drain(..due).collect::<Vec<_>>() {
            self.fire(&id, event, now.us);
        }

        let deadline_us = self.notice_end(now);
        for _ in 0..PLANS_MAX {
            let plan = sync::step(&self.pod, &self.observed, now.us);
            if plan.actions.is_empty() {
                self.timers.shrink_to_fit();
                let wake_us = plan.again_at_us.into_iter().chain(deadline_us).min();
                let wake_at = wake_us.and_then(|wake_us| {
                    let wait = Duration::from_micros((wake_us - now.us).unsigned_abs());
                    now.instant.checked_add(wait)
                });
                let next_timer = self.timers.first().map(|timer| timer.at);
                return wake_at.into_iter().chain(next_timer).min();
            }
            for action in plan.actions {
                self.execute(action, now);
            }
        }
        Some(now.instant)
    }

    fn is_deleted(&self) -> bool {
        self.pod.metadata().deletion_timestamp().is_present()
    }

    /// Records that the pod begins to end. Returns its active deadline while it runs.
    fn notice_end(&mut self, now: Now) -> Option<i64> {
        if self.end.is_some() {
            return None;
        }
        if !sync::is_ending(&self.pod, &self.observed) {
            let start_us = *self
                .accepted_us
                .get_or_insert_with(|| self.pod.status().start_time().us().unwrap_or(now.us));
            match sync::active_deadline_us(&self.pod, start_us) {
                Some(at_us) if at_us <= now.us => {
                    self.observed.kill = Some(Kill::deadline_exceeded())
                }
                deadline_us => return deadline_us,
            }
        }

        let grace = Duration::from_secs(sync::grace_s(&self.pod, &self.observed).unsigned_abs());
        // The stop delay applies to a deleted pod as a whole, however many sidecars stop one after
        // another.
        let delay = if self.is_deleted() { self.script.stop.min(grace) } else { Duration::ZERO };
        let is_killed =
            self.observed.kill.is_some() || (self.is_deleted() && self.script.stop > grace);
        let at = now.instant + delay;
        let code = if is_killed { KILLED } else { self.code_after_sigterm() };
        self.end = Some((at, code));
        self.observed.ending_since_us = Some(now.us);

        // Instances that have not started yet lose their timers, and only exit.
        self.timers.clear();
        self.observed.busy.clear();
        let starting =
            self.observed.instances.iter().filter(|instance| instance.state == State::Created);
        for id in starting.map(|instance| instance.id.clone()).collect::<Vec<_>>() {
            self.stop(id, at, code, now);
        }
        None
    }

    /// A server exits with 0. A container that was to end by itself has not finished its work.
    fn code_after_sigterm(&self) -> i32 {
        if self.pod.spec().restart_policy() == Some(RestartPolicy::Always) { 0 } else { TERMINATED }
    }

    fn execute(&mut self, action: Action, now: Now) {
        let pod = self.pod.clone();
        match action {
            Action::Start { name, attempt, backoff_us } => {
                if let Some(container) = containers::named(&pod, &name) {
                    self.create(container, attempt, backoff_us, now);
                }
            }
            Action::Stop { id, replace, .. } => {
                if replace {
                    self.observed.replaced.insert(id.clone());
                }
                let delay = if replace { IMAGE_CHANGE } else { self.script.stop };
                let (at, code) =
                    self.end.unwrap_or((now.instant + delay, self.code_after_sigterm()));
                self.stop(id, at, code, now);
            }
            Action::Remove(id) => self.observed.instances.retain(|instance| instance.id != id),
            Action::Release => self.observed.released = true,
            Action::Mount
            | Action::RunSandbox { .. }
            | Action::RemoveSandbox(_)
            | Action::PreStop(_)
            | Action::Resize(_)
            | Action::ResizeVolume { .. } => {
                unreachable!("a simulated pod has its sandbox, and neither hooks nor resources")
            }
        }
    }

    /// Creates an instance, which starts after the start delay.
    fn create(&mut self, container: Container<'_>, attempt: u32, backoff_us: i64, now: Now) {
        let image = container.spec.image();
        if container.role == Role::App && is_missing(image) {
            let message = format!("Back-off pulling image {image:?}");
            let failure = Failure {
                reason: "ImagePullBackOff",
                message,
                at_us: now.us,
                backoff_us: PULL_BACKOFF_US,
            };
            self.observed.failures.insert(Target::Container(container.name.to_owned()), failure);
            return;
        }

        let instance = self.instance(container, attempt, image);
        let start_at = now.instant + self.script.start;
        // The planner leaves a busy instance alone, and starts the next container meanwhile.
        self.observed.busy.insert(Target::Id(instance.id.clone()));
        self.schedule(start_at, &instance.id, Event::Started);
        self.schedule_run(container, &instance.id, start_at);
        self.add(Instance { backoff_us, ..instance });
    }

    fn instance(&self, container: Container<'_>, attempt: u32, image: &str) -> Instance {
        Instance {
            id: format!("{}/{}/{attempt}", self.pod.metadata().uid(), container.name),
            sandbox_id: SANDBOX.to_owned(),
            name: container.name.to_owned(),
            attempt,
            image: image.to_owned(),
            image_id: format!("{NAME}://{image}"),
            ..Instance::default()
        }
    }

    fn add(&mut self, instance: Instance) {
        // Most pods have one instance, and a vector would make room for four.
        self.observed.instances.reserve_exact(1);
        self.observed.instances.insert(0, instance);
    }

    /// Schedules the readiness and exit of an instance that starts at `start_at`.
    fn schedule_run(&mut self, container: Container<'_>, id: &str, start_at: Instant) {
        if container.role == Role::Init {
            return self.schedule(start_at, id, Event::Exited(0));
        }

        self.schedule(start_at + self.script.ready, id, Event::Ready);
        let by_command = if container.role == Role::App {
            exit_code(container.spec).map(|code| (Duration::ZERO, code))
        } else {
            None
        };
        if let Some((runs_for, code)) = self.script.exit.or(by_command) {
            self.schedule(start_at + runs_for, id, Event::Exited(code));
        }
    }

    fn stop(&mut self, id: String, at: Instant, code: i32, now: Now) {
        if at <= now.instant {
            return self.fire(&id, Event::Exited(code), now.us);
        }
        self.schedule(at, &id, Event::Exited(code));
        self.observed.busy.insert(Target::Id(id));
    }

    fn schedule(&mut self, at: Instant, id: &str, event: Event) {
        let index = self.timers.partition_point(|timer| timer.at <= at);
        self.timers.insert(index, Timer { at, id: id.to_owned(), event });
    }

    fn fire(&mut self, id: &str, event: Event, now_us: i64) {
        let mut instances = self.observed.instances.iter_mut();
        let Some(instance) =
            instances.find(|instance| instance.id == id && instance.state != State::Exited)
        else {
            return;
        };

        match event {
            Event::Ready => {
                instance.health.ready = true;
                return;
            }
            Event::Started => start(instance, now_us),
            Event::Exited(code) => {
                exit(instance, code, now_us);
                self.timers.retain(|timer| timer.id != id);
            }
        }

        self.observed.busy.remove(&Target::Id(id.to_owned()));
        if self.observed.busy.is_empty() {
            // An emptied set keeps an allocation, and `clear` frees it.
            self.observed.busy.clear();
        }
    }
}

fn start(instance: &mut Instance, at_us: i64) {
    instance.state = State::Running;
    instance.created_us = at_us;
    instance.started_us = at_us;
    instance.health.started = true;
}

fn exit(instance: &mut Instance, code: i32, at_us: i64) {
    if instance.state == State::Created {
        start(instance, at_us);
    }
    instance.state = State::Exited;
    instance.exit_code = code;
    instance.finished_us = at_us;
    instance.reason = if code == 0 { "Completed" } else { "Error" }.to_owned();
}

#[cfg(test)]
mod tests;
