//! A pod on its node: the decisions of the agent for real containers, over a runtime in which every
//! action takes a while.

use api_types::View;
use api_types::core::{Pod, PodStatus, RestartPolicy};
use trireme_pod_planner::spec::containers;
use trireme_pod_planner::sync::{Action, Health, Instance, Observed, Sandbox, State, report, step};

use crate::common::clock::wall_us;
use crate::common::rng::Rng;

/// How many of a thousand containers fail, of those that run to an end.
const FAILURES_PERMILLE: u64 = 150;
/// The longest time that an action takes, or a container until it is ready.
const STEP_US: u64 = 60_000;

/// What the runtime reports later.
enum Outcome {
    Done(Action),
    Ready(String),
    Exited(String, i32),
}

/// A pod and its containers.
#[derive(Default)]
pub struct PodWorker {
    /// The pod as it was read last.
    pub pod: Pod,
    /// The status that was written last.
    pub reported: PodStatus,
    /// What the runtime shows, and what the agent has decided.
    pub observed: Observed,
    pending: Vec<(u64, Outcome)>,
}

impl PodWorker {
    /// Takes in what is due, and begins what the agent decides.
    pub fn advance(&mut self, now_us: u64, rng: &mut Rng) {
        self.pending.sort_by_key(|(at_us, _)| *at_us);
        let due = self.pending.partition_point(|(at_us, _)| *at_us <= now_us);
        for (_, outcome) in self.pending.drain(..due).collect::<Vec<_>>() {
            match outcome {
                Outcome::Done(action) => self.finish(action, now_us, rng),
                Outcome::Ready(id) => {
                    self.running(&id).for_each(|instance| instance.health.ready = true)
                }
                Outcome::Exited(id, code) => self.exit(&id, code),
            }
        }
        for action in step(&self.pod, &self.observed, wall_us()).actions {
            self.observed.busy.insert(action.target());
            self.pending.push((now_us + rng.between(1_000, STEP_US), Outcome::Done(action)));
        }
    }

    /// Whether the pod is deleted, and nothing of it is left on the node.
    pub fn is_over(&self) -> bool {
        self.observed.released && self.pod.metadata().deletion_timestamp().is_present()
    }

    /// The node's part of the pod's status.
    pub fn status(&self, host_ip: &str) -> PodStatus {
        let (previous, now_us) = (&self.reported, wall_us());
        let context = report::Context {
            previous,
            host_ip,
            runtime: "simulated",
            resize_pending: None,
            now_us,
        };
        report::status(&self.pod, &self.observed, context)
    }

    fn finish(&mut self, action: Action, now_us: u64, rng: &mut Rng) {
        self.observed.busy.remove(&action.target());
        match action {
            Action::Mount => self.observed.mounted = true,
            Action::RunSandbox { attempt } => {
                let (id, ips) = (format!("sandbox{attempt}"), vec!["10.2.0.1".to_owned()]);
                self.observed
                    .sandboxes
                    .insert(0, Sandbox { is_legacy: false, id, attempt, ready: true, ips });
            }
            Action::Start { name, attempt, backoff_us } => {
                let (id, ready_at_us) =
                    (format!("{name}{attempt}"), now_us + rng.between(1_000, STEP_US));
                self.pending.push((ready_at_us, Outcome::Ready(id.clone())));
                if self.pod.spec().restart_policy() == Some(RestartPolicy::Never) {
                    let exited =
                        Outcome::Exited(id.clone(), rng.permille(FAILURES_PERMILLE).into());
                    self.pending.push((ready_at_us + 2 * STEP_US, exited));
                }
                self.observed
                    .instances
                    .insert(0, Instance { id, attempt, backoff_us, ..self.started(name) });
            }
            Action::PreStop(id) => drop(self.observed.pre_stopped.insert(id)),
            Action::Stop { id, .. } => self.exit(&id, 0),
            Action::Resize(id) | Action::ResizeVolume { name: id, .. } => {
                panic!("{id} is resized, which no workload asks for")
            }
            Action::Remove(id) => self.observed.instances.retain(|instance| instance.id != id),
            Action::RemoveSandbox(id) => self.observed.sandboxes.retain(|sandbox| sandbox.id != id),
            Action::Release => {
                assert!(
                    !self.observed.instances.iter().any(Instance::alive),
                    "a pod is released while it runs"
                );
                self.observed.released = true;
            }
        }
    }

    fn started(&self, name: String) -> Instance {
        assert!(!self.observed.released, "{name} starts in a pod that is released");
        assert!(!self.observed.history(&name).any(Instance::alive), "{name} runs twice");
        let spec = containers::named(&self.pod, &name).expect("a container of the pod").spec;
        Instance {
            sandbox_id: self.observed.sandboxes[0].id.clone(),
            state: State::Running,
            created_us: wall_us(),
            started_us: wall_us(),
            image: spec.image().to_owned(),
            resources: spec.resources().present().cloned(),
            health: Health { started: true, ready: false, failed: None },
            name,
            ..Instance::default()
        }
    }

    fn running(&mut self, id: &str) -> impl Iterator<Item = &mut Instance> {
        self.observed
            .instances
            .iter_mut()
            .filter(move |instance| instance.id == id && instance.alive())
    }

    fn exit(&mut self, id: &str, code: i32) {
        for instance in self.running(id) {
            (instance.state, instance.exit_code, instance.finished_us) =
                (State::Exited, code, wall_us());
        }
    }
}
