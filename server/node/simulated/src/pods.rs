//! The pods of a simulated node: a task for each, with updates from one watch.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use api_kube::{Change, Client, Error, Reflector};
use api_types::core::{Event, Pod, PodStatus};
use api_types::meta::DeleteOptions;
use api_types::{Time, View, typed};
use panic_boundary::{Backoff, EVENT_REASON, Panic, Part, contain, contain_future};
use tokio::sync::{Semaphore, watch};
use trireme_pod_planner::node::Machine;
use trireme_pod_planner::sync::report;

use crate::addresses::{PodAddress, PodAddresses, pod_address};
use crate::behaviour::Behaviour;
use crate::manifest::reduced;
use crate::now_us;
use crate::runtime::{Now, Runtime};

/// Status writes of one node in flight at once.
const WRITES_MAX: usize = 16;
/// Pause after a write that failed.
const RETRY: Duration = Duration::from_millis(200);

/// What the tasks of a node's pods share.
struct Node {
    machine: Machine,
    number: u32,
    client: Client,
    behaviour: Behaviour,
    writes: Semaphore,
    addresses: PodAddresses,
}

/// The channel to each pod's task, by UID. A task ends when its sender is dropped.
type Tasks = HashMap<String, watch::Sender<Pod>>;

/// Runs the node's pods, for ever, except those that are `left_alone`.
pub(crate) async fn run(
    machine: &Machine,
    number: u32,
    client: &Client,
    behaviour: &Behaviour,
    left_alone: impl Fn(&Pod) -> bool,
) {
    let node = Node::new(machine, number, client, behaviour);
    let path = format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{}", machine.name);
    let mut changes = Reflector::new(client, path);
    let mut tasks = Tasks::new();

    loop {
        match changes.next().await {
            Change::Replaced(all) => {
                let present: HashSet<_> =
                    all.iter().map(|pod| Pod::of(pod).metadata().uid()).collect();
                tasks.retain(|uid, _| present.contains(uid.as_str()));
                let mut pods: Vec<_> =
                    all.iter().map(Pod::of).filter(|pod| !left_alone(pod)).collect();
                // Pods with an address come first, so that no new pod takes it.
                pods.sort_by_key(|pod| pod.status().pod_ip().is_empty());
                for pod in pods {
                    dispatch(&node, &mut tasks, pod);
                }
            }
            Change::Applied(pod) if left_alone(Pod::of(&pod)) => {}
            Change::Applied(pod) => dispatch(&node, &mut tasks, Pod::of(&pod)),
            Change::Deleted(pod) => drop(tasks.remove(Pod::of(&pod).metadata().uid())),
        }
    }
}

/// Passes an update of a pod to its task, or starts the task of a new pod.
fn dispatch(node: &Arc<Node>, tasks: &mut Tasks, pod: &Pod) {
    let known = match contain(Part::Pod, || reduced(pod)) {
        Ok(known) => known,
        Err(error) => return tracing::warn!(%error, "cannot read a pod"),
    };
    if let Some(task) = tasks.get(pod.metadata().uid()) {
        task.send_replace(known);
    } else {
        let (sender, updates) = watch::channel(known);
        let address = node.addresses.take(pod);
        tokio::spawn(supervise_pod(node.clone(), address, updates, pod.status().clone()));
        tasks.insert(pod.metadata().uid().to_owned(), sender);
    }
}

/// Runs a pod, and starts it over after a panic. A pod that panics can still be deleted.
async fn supervise_pod(
    node: Arc<Node>,
    mut address: Option<PodAddress>,
    mut updates: watch::Receiver<Pod>,
    mut found: PodStatus,
) {
    let mut backoff = Backoff::default();
    let is_deleted = |pod: &Pod| pod.metadata().deletion_timestamp().is_present();
    while let Err(panic) =
        contain_future(Part::Pod, Box::pin(run_pod(&node, &mut address, &mut updates, &mut found)))
            .await
    {
        let pod = updates.borrow().clone();
        Box::pin(node.warn(&pod, &panic)).await;
        if is_deleted(&pod) && Box::pin(node.remove(&pod)).await.is_ok() {
            break;
        }

        // Back off until a deletion comes. The wait fails once the API has removed the pod.
        let is_newly_deleted = |newer: &Pod| is_deleted(newer) && !is_deleted(&pod);
        if let Ok(Err(_)) =
            tokio::time::timeout(backoff.next_pause(), updates.wait_for(is_newly_deleted)).await
        {
            break;
        }
    }
}

/// Runs a pod until the API has deleted it. `found` is the status with which the node first saw it.
/// The first run takes it, so a run after a panic starts from an empty status.
async fn run_pod(
    node: &Node,
    address: &mut Option<PodAddress>,
    updates: &mut watch::Receiver<Pod>,
    found: &mut PodStatus,
) {
    let now = || Now { instant: Instant::now(), us: now_us() };
    let pod = updates.borrow_and_update().clone();
    let script = node.behaviour.script(pod.metadata().annotations());
    let ip = match pod.spec().host_network() {
        Some(true) => node.machine.address.clone(),
        _ => address.as_ref().map_or(pod_address(node.number, 0), |it| it.ip).to_string(),
    };
    let mut worker =
        Worker { node, runtime: Runtime::new(pod, script, ip), written: None, is_removed: false };
    worker.runtime.adopt(&std::mem::take(found), now());

    loop {
        let mut again_at = worker.runtime.advance(now());
        // Boxed, so that a pod at rest does not hold the state of a request.
        if let Err(error) = Box::pin(worker.write()).await {
            tracing::debug!(pod = worker.runtime.pod().metadata().name(), %error, "cannot write to the API");
            again_at = again_at.into_iter().chain([Instant::now() + RETRY]).min();
        }
        if worker.runtime.pod().status().is_finished() {
            *address = None;
        }
        tokio::select! {
            biased;
            changed = updates.changed() => match changed {
                Ok(()) => worker.runtime.update(updates.borrow_and_update().clone()),
                Err(_) => return,
            },
            () = sleep_until(again_at) => {}
        }
    }
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}

/// A pod's runtime, and what the API has been told of it.
struct Worker<'a> {
    node: &'a Node,
    runtime: Runtime,
    written: Option<PodStatus>,
    is_removed: bool,
}

impl Worker<'_> {
    /// Reports what has changed, and completes the deletion of a pod that has ended.
    async fn write(&mut self) -> Result<(), Error> {
        let is_over = self.runtime.is_over();
        self.report().await?;
        if is_over && !self.is_removed {
            self.node.remove(self.runtime.pod()).await?;
            self.is_removed = true;
        }
        Ok(())
    }

    async fn report(&mut self) -> Result<(), Error> {
        let metadata = self.runtime.pod().metadata();
        let stored = self.runtime.pod().status();
        if stored.is_finished() {
            return Ok(());
        }

        let status = self.runtime.status(&self.node.machine.address, now_us());
        // A controller marks the pods of a silent node as not ready.
        let is_overwritten =
            stored.conditions().status_of("Ready") != status.conditions().status_of("Ready");
        if self.written.as_ref() == Some(&status) && !is_overwritten {
            return Ok(());
        }

        let path =
            format!("/api/v1/namespaces/{}/pods/{}/status", metadata.namespace(), metadata.name());
        let mut patch = typed!(Pod { metadata: { uid: metadata.uid() }, status });
        patch.status_mut().set_conditions(report::merge_conditions(stored, &status));
        let _permit = self.node.writes.acquire().await;
        match self.node.client.merge(&path, patch.json()).await {
            Ok(answer) => {
                self.runtime.update(reduced(Pod::of(&answer)));
                self.written = Some(status);
                Ok(())
            }
            // The pod is deleted, or another one has its name: the watch will say so.
            Err(error) if matches!(error.code(), 404 | 409 | 422) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

impl Node {
    fn new(machine: &Machine, number: u32, client: &Client, behaviour: &Behaviour) -> Arc<Self> {
        Arc::new(Self {
            machine: machine.clone(),
            number,
            client: client.clone(),
            behaviour: behaviour.clone(),
            writes: Semaphore::new(WRITES_MAX),
            addresses: PodAddresses::new(number),
        })
    }

    async fn remove(&self, pod: &Pod) -> Result<(), Error> {
        let metadata = pod.metadata();
        let path = format!("/api/v1/namespaces/{}/pods/{}", metadata.namespace(), metadata.name());
        let options = typed!(DeleteOptions {
            grace_period_seconds: 0,
            preconditions: { uid: metadata.uid() },
        });
        let _permit = self.writes.acquire().await;
        match self.client.delete(&path, options.json()).await {
            Ok(_) => Ok(()),
            Err(error) if matches!(error.code(), 404 | 409) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Records the event about a panic. Later events of the pod have the same name, so the API
    /// refuses them.
    async fn warn(&self, pod: &Pod, panic: &Panic) {
        let namespace = pod.metadata().namespace();
        let uid = pod.metadata().uid();
        let now = Time::at(now_us());
        let event = typed!(Event {
            metadata: { name: format!("{uid}.panic") },
            involved_object: { api_version: "v1", kind: "Pod", namespace, name: pod.metadata().name(), uid },
            type: "Warning", reason: EVENT_REASON, message: format!("The node has set the pod aside and will retry: {panic}"),
            source: { component: "kubelet", host: self.machine.name }, count: 1, first_timestamp: now, last_timestamp: now,
        });
        let path = format!("/api/v1/namespaces/{namespace}/events");
        drop(self.client.create(&path, event.json()).await);
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;
    use api_kube::Options;

    use super::*;

    #[tokio::test]
    async fn a_finished_pod_frees_its_address_before_it_is_deleted() {
        // Nothing is written about a finished pod, so the client needs no master.
        let options = Options::new(Vec::new(), String::new(), String::new(), String::new());
        let client = Client::new(Options { token: Some("t".to_owned()), ..options }).unwrap();
        let machine = Machine {
            name: "n".to_owned(),
            address: "127.1.0.1".to_owned(),
            cpu: "1".to_owned(),
            memory: "1Gi".to_owned(),
            pods: 110,
            version: String::new(),
        };
        let node = Node::new(&machine, 0, &client, &Behaviour::default());
        let next = || node.addresses.take(Pod::of(&json!({}))).unwrap().ip;

        let mut tasks = Tasks::new();
        for phase in ["Pending", "Succeeded"] {
            let pod = json!({"metadata": {"uid": "a"}, "status": {"phase": phase}});
            dispatch(&node, &mut tasks, Pod::of(&pod));
        }
        assert_eq!(next(), pod_address(0, 3));
        // The pod's task runs until it waits for the next update.
        tokio::task::yield_now().await;
        assert_eq!(next(), pod_address(0, 2));
        assert!(!tasks["a"].is_closed());
    }
}
