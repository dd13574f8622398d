//! The pods of a simulated node: a task for each, with updates from one watch.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_kinds::path::{each_mut, text};
use api_kube::{Client, Error};
use panic_boundary::{Backoff, EVENT_REASON, Panic, Part, contain, contain_future};
use parking_lot::Mutex;
use server_pod_planner::lifecycle::ContainerState;
use server_pod_planner::node::Machine;
use server_pod_planner::{Action, Observation, Pod, PodRun, status};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use crate::addresses::pod_address;
use crate::behaviour::{Behaviour, PodScript};
use crate::manifest::{Manifest, is_missing};
use crate::now_us;

/// Status writes of one node in flight at once.
const WRITES_MAX: usize = 16;
/// Pause after a list or watch that failed.
const RETRY: Duration = Duration::from_millis(200);

/// How long a container goes on with its old image: a kubelet, too, needs seconds to stop it and to report that.
const IMAGE_CHANGE_US: i64 = 3_000_000;

/// What the tasks of a node's pods share.
struct Node {
    machine: Machine,
    number: u32,
    client: Client,
    behaviour: Behaviour,
    writes: Semaphore,
    /// Which of the node's pod addresses are taken.
    addresses: Mutex<[bool; 256]>,
}

/// Lists and watches the node's pods, for ever.
pub(crate) async fn run(machine: &Machine, number: u32, client: &Client, behaviour: &Behaviour) {
    let node = Arc::new(Node {
        machine: machine.clone(),
        number,
        client: client.clone(),
        behaviour: behaviour.clone(),
        writes: Semaphore::new(WRITES_MAX),
        addresses: Mutex::new([false; 256]),
    });
    let mut pods: HashMap<String, watch::Sender<Manifest>> = HashMap::new();
    let mut revision = None;
    loop {
        if let Err(error) = follow(&node, &mut pods, &mut revision).await {
            if error.code() == 410 {
                revision = None;
            } else {
                tracing::debug!(node = node.machine.name, %error, "the watch of pods broke");
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// One list, if there is no revision to resume at, and one watch to its end.
async fn follow(
    node: &Arc<Node>,
    pods: &mut HashMap<String, watch::Sender<Manifest>>,
    revision: &mut Option<String>,
) -> Result<(), Error> {
    let selector = format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{}", node.machine.name);
    let from = match revision {
        Some(revision) => revision.clone(),
        None => {
            let list = node.client.get(&selector).await?;
            let mut gone: Vec<String> = pods.keys().cloned().collect();
            for item in list["items"].as_array().into_iter().flatten() {
                gone.retain(|uid| item["metadata"]["uid"] != uid.as_str());
                take(node, pods, item, false);
            }
            for uid in gone {
                pods.remove(&uid);
            }
            list["metadata"]["resourceVersion"].as_str().unwrap_or("0").to_owned()
        }
    };
    *revision = Some(from.clone());
    let mut events =
        node.client.watch(&format!("{selector}&watch=true&allowWatchBookmarks=true&resourceVersion={from}")).await?;
    while let Some(event) = events.next().await? {
        let object = &event["object"];
        let kind = event["type"].as_str().unwrap_or_default();
        if kind == "ERROR" {
            return Err(Error::Refused {
                code: object["code"].as_u64().and_then(|c| u16::try_from(c).ok()).unwrap_or(500),
                reason: object["reason"].as_str().unwrap_or_default().to_owned(),
                message: object["message"].as_str().unwrap_or_default().to_owned(),
            });
        }
        if let Some(seen) = object["metadata"]["resourceVersion"].as_str() {
            *revision = Some(seen.to_owned());
        }
        if kind != "BOOKMARK" {
            take(node, pods, object, kind == "DELETED");
        }
    }
    Ok(())
}

/// Passes an update of a pod to its task, and starts the task of a new pod. A task ends when its sender is dropped.
fn take(node: &Arc<Node>, pods: &mut HashMap<String, watch::Sender<Manifest>>, object: &Value, gone: bool) {
    let read = contain(Part::Pod, || Manifest::read(object)).unwrap_or_else(|panic| Err(panic.to_string()));
    let manifest = match read {
        Ok(manifest) => manifest,
        Err(error) => {
            tracing::warn!(%error, "a pod that cannot be read");
            return;
        }
    };
    let uid = manifest.pod.metadata.uid.clone();
    if gone {
        pods.remove(&uid);
    } else if let Some(task) = pods.get(&uid) {
        task.send_replace(manifest);
    } else {
        let (sender, updates) = watch::channel(manifest);
        tokio::spawn(supervise_pod(node.clone(), updates));
        pods.insert(uid, sender);
    }
}

/// Runs a pod, and starts it over after a panic. A pod that panics can still be deleted.
async fn supervise_pod(node: Arc<Node>, mut updates: watch::Receiver<Manifest>) {
    let (slot, mut backoff) = (node.take_address(), Backoff::default());
    while let Err(panic) = contain_future(Part::Pod, Box::pin(run_pod(&node, slot, &mut updates))).await {
        let pod = updates.borrow().pod.clone();
        node.warn(&pod, &panic).await;
        if pod.deleting() && node.remove(&pod).await.is_ok() {
            break;
        }
        let is_newly_deleted = |manifest: &Manifest| manifest.pod.deleting() && !pod.deleting();
        if let Ok(Err(_)) = tokio::time::timeout(backoff.next_pause(), updates.wait_for(is_newly_deleted)).await {
            break;
        }
    }
    node.give_back(slot);
}

/// Runs a pod until the API has deleted it.
async fn run_pod(node: &Arc<Node>, slot: Option<u8>, updates: &mut watch::Receiver<Manifest>) {
    let Manifest { pod, deadline_s, exits } = updates.borrow_and_update().clone();
    let script = node.behaviour.script(&pod.metadata.annotations);
    let mut task = SimulatedPod {
        run: PodRun::new(&pod, now_us()),
        reported: Value::Null,
        timers: BTreeMap::new(),
        order: 0,
        retry_at: None,
        replace_at_us: None,
        script,
        deadline_s,
        exits,
        pod,
        node: node.clone(),
    };
    let address = if task.pod.spec.host_network {
        node.machine.address.clone()
    } else {
        pod_address(node.number, slot.unwrap_or(0)).to_string()
    };
    task.run.observe(Observation::Networked { ip: address }, now_us());
    loop {
        task.advance().await;
        tokio::select! {
            biased;
            changed = updates.changed() => match changed {
                Ok(()) => task.update(updates.borrow_and_update().clone()),
                Err(_) => return,
            },
            () = task.next_timer() => {}
        }
        task.fire_timers();
    }
}

/// A pod that runs: what would happen in a container happens on a timer.
struct SimulatedPod {
    node: Arc<Node>,
    pod: Pod,
    run: PodRun,
    script: PodScript,
    deadline_s: Option<i64>,
    exits: Vec<(String, i32)>,
    timers: BTreeMap<(Instant, u64), Observation>,
    order: u64,
    reported: Value,
    /// When the next step is due without an observation: a pause ends, or a failed write is tried again.
    retry_at: Option<Instant>,
    /// When the containers whose image has changed start anew.
    replace_at_us: Option<i64>,
}

impl SimulatedPod {
    /// Takes in a change of the pod.
    fn update(&mut self, manifest: Manifest) {
        (self.pod, self.deadline_s) = (manifest.pod, manifest.deadline_s);
        if self.run.containers.iter().zip(&self.pod.spec.containers).any(|(run, spec)| run.image != spec.image) {
            self.replace_at_us.get_or_insert(now_us() + IMAGE_CHANGE_US);
        }
    }

    /// Starts the containers anew that have another image.
    fn replace_containers(&mut self) {
        let mut replaced = Vec::new();
        for (run, container) in self.run.containers.iter_mut().zip(&self.pod.spec.containers) {
            if run.image != container.image && !self.pod.deleting() {
                run.image.clone_from(&container.image);
                run.restarts += u32::from(matches!(run.state, ContainerState::Running { .. }));
                run.state = ContainerState::Waiting;
                replaced.push(run.name.clone());
            }
        }
        replaced.iter().for_each(|name| self.cancel_timers(name));
    }

    /// Forgets what was to happen to a container.
    fn cancel_timers(&mut self, name: &str) {
        self.timers.retain(|_, observation| match observation {
            Observation::Started { container }
            | Observation::Ready { container, .. }
            | Observation::Exited { container, .. } => container != name,
            Observation::Networked { .. } => true,
        });
    }

    /// When its active deadline ends, if it has one and still runs.
    fn deadline_us(&self) -> Option<i64> {
        let seconds = self.deadline_s.filter(|_| !self.pod.finished() && !self.pod.deleting())?;
        Some(self.run.started_us.saturating_add(seconds.saturating_mul(1_000_000)))
    }

    /// The status to report.
    fn status(&self) -> Value {
        let (address, now_us) = (&self.node.machine.address, now_us());
        if self.deadline_us().is_some_and(|deadline_us| deadline_us <= now_us) {
            let (mut pod, mut run) = (self.pod.clone(), self.run.clone());
            (pod.status.phase, pod.spec.restart_policy) = ("Failed".to_owned(), "Never".to_owned());
            for container in &pod.spec.containers {
                run.observe(Observation::Exited { container: container.name.clone(), exit_code: 137 }, now_us);
            }
            let mut status = status::report(&pod, &run, address, now_us);
            status["reason"] = "DeadlineExceeded".into();
            status["message"] = "Pod was active on the node longer than the specified deadline".into();
            return status;
        }
        let mut status = status::report(&self.pod, &self.run, address, now_us);
        for container in each_mut(&mut status, "containerStatuses") {
            if is_missing(text(container, "image")) && container["state"]["waiting"].is_object() {
                let message = format!("Back-off pulling image {}", container["image"]);
                container["state"]["waiting"] = json!({"reason": "ImagePullBackOff", "message": message});
            }
        }
        status
    }

    fn after(&mut self, delay: Duration, observation: Observation) {
        self.order += 1;
        self.timers.insert((Instant::now() + delay, self.order), observation);
    }

    async fn next_timer(&self) {
        let first = self.timers.first_key_value().map(|((at, _), _)| *at);
        match (first, self.retry_at) {
            (Some(a), Some(b)) => tokio::time::sleep_until(a.min(b)).await,
            (Some(at), None) | (None, Some(at)) => tokio::time::sleep_until(at).await,
            (None, None) => std::future::pending().await,
        }
    }

    fn fire_timers(&mut self) {
        let now = Instant::now();
        while let Some(entry) = self.timers.first_entry() {
            if entry.key().0 > now {
                break;
            }
            self.run.observe(entry.remove(), now_us());
        }
    }

    /// Takes a step, carries its actions out, and reports what changed.
    async fn advance(&mut self) {
        self.retry_at = None;
        if self.replace_at_us.take_if(|at_us| *at_us <= now_us()).is_some() {
            self.replace_containers();
        }
        let step = self.run.step(&self.pod, now_us());
        let deadline_us = self.deadline_us().filter(|deadline_us| *deadline_us > now_us());
        if let Some(at_us) = step.again_at_us.into_iter().chain(deadline_us).chain(self.replace_at_us).min() {
            let wait = u64::try_from(at_us - now_us()).unwrap_or(0);
            self.retry_at = Some(Instant::now() + Duration::from_micros(wait));
        }
        let mut remove = false;
        for action in step.actions {
            match action {
                Action::Start { container, .. } => self.start(container),
                Action::Stop { container, grace_s } => self.stop(container, grace_s),
                Action::Remove => remove = true,
            }
        }
        let written = if remove { self.node.remove(&self.pod).await } else { self.report().await };
        if let Err(error) = written {
            tracing::debug!(pod = self.pod.metadata.name, %error, "cannot write to the API");
            self.run.removal_failed();
            self.retry_at = Some(Instant::now() + RETRY);
        }
    }

    fn start(&mut self, container: String) {
        if self.pod.spec.containers.iter().any(|c| c.name == container && is_missing(&c.image)) {
            return;
        }
        let init = self.pod.spec.init_containers.iter().find(|c| c.name == container);
        let ends_by_itself = init.is_some_and(|c| c.restart_policy.is_none());
        let PodScript { start, ready, exit, .. } = self.script;
        self.after(start, Observation::Started { container: container.clone() });
        if ends_by_itself {
            self.after(start, Observation::Exited { container, exit_code: 0 });
            return;
        }
        self.after(start + ready, Observation::Ready { container: container.clone(), ready: true });
        let by_command =
            self.exits.iter().find(|(name, _)| *name == container).map(|(_, code)| (Duration::ZERO, *code));
        if let Some((runs_for, exit_code)) = exit.or(by_command) {
            self.after(start + runs_for, Observation::Exited { container, exit_code });
        }
    }

    fn stop(&mut self, container: String, grace_s: i64) {
        let grace = Duration::from_secs(u64::try_from(grace_s).unwrap_or(0));
        self.cancel_timers(&container);
        let exit_code = match self.pod.spec.restart_policy.as_str() {
            // One that does not heed SIGTERM in time is killed: 128 + 9.
            _ if self.script.stop > grace => 137,
            "Always" => 0,
            // What was to end by itself has not done its work: 128 + 15.
            _ => 143,
        };
        self.after(self.script.stop.min(grace), Observation::Exited { container, exit_code });
    }

    async fn report(&mut self) -> Result<(), Error> {
        let status = self.status();
        if status == self.reported || self.pod.finished() {
            return Ok(());
        }
        let metadata = &self.pod.metadata;
        let path = format!("/api/v1/namespaces/{}/pods/{}/status", metadata.namespace, metadata.name);
        let patch = json!({"metadata": {"uid": metadata.uid}, "status": status});
        let _permit = self.node.writes.acquire().await;
        match self.node.client.merge(&path, &patch).await {
            Ok(_) => {
                self.reported = status;
                Ok(())
            }
            // The pod is deleted, or another one has its name: the watch will say so.
            Err(error) if matches!(error.code(), 404 | 409 | 422) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

impl Node {
    async fn remove(&self, pod: &Pod) -> Result<(), Error> {
        let metadata = &pod.metadata;
        let path = format!("/api/v1/namespaces/{}/pods/{}", metadata.namespace, metadata.name);
        let options = json!({"gracePeriodSeconds": 0, "preconditions": {"uid": metadata.uid}});
        let _permit = self.writes.acquire().await;
        match self.client.delete(&path, &options).await {
            Ok(_) => Ok(()),
            Err(error) if matches!(error.code(), 404 | 409) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Records the event about a panic. Later ones of the pod have the same name, and are refused.
    async fn warn(&self, Pod { metadata, .. }: &Pod, panic: &Panic) {
        let now = api_kinds::time::rfc3339(now_us());
        let event = json!({
            "metadata": {"name": format!("{}.panic", metadata.uid)},
            "involvedObject": {"apiVersion": "v1", "kind": "Pod", "namespace": metadata.namespace, "name": metadata.name, "uid": metadata.uid},
            "type": "Warning", "reason": EVENT_REASON, "message": format!("The node has set the pod aside and will retry: {panic}"),
            "source": {"component": "kubelet", "host": self.machine.name}, "count": 1, "firstTimestamp": now, "lastTimestamp": now,
        });
        drop(self.client.create(&format!("/api/v1/namespaces/{}/events", metadata.namespace), &event).await);
    }

    /// A free slot among the node's addresses; `None` when all are taken.
    fn take_address(&self) -> Option<u8> {
        let mut addresses = self.addresses.lock();
        let free = (2..=254_u8).find(|slot| !addresses[usize::from(*slot)])?;
        addresses[usize::from(free)] = true;
        Some(free)
    }

    fn give_back(&self, slot: Option<u8>) {
        if let Some(slot) = slot {
            self.addresses.lock()[usize::from(slot)] = false;
        }
    }
}
