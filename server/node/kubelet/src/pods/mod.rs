//! The pods of the node: the dispatcher gives each a worker, and tells it of changes in the API or
//! in a manifest.

mod actions;
mod admission;
mod config;
mod fencing;
mod handlers;
mod http_get;
mod images;
mod observe;
mod probe_tls;
mod prober;
mod relist;
mod response_head;
mod static_pods;
mod status_writer;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_kube::{Change, Reflector};
use api_types::core::Pod;
use api_types::meta::ObjectMeta;
use api_types::{Time, View, typed};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tracing::Instrument;
use trireme_pod_planner::spec::limits::is_static;

use crate::cluster::uid;
use crate::context::Context;
use crate::host::clock::now_us;
use crate::host::files;
use crate::pod_table::PodHandle;
use static_pods::{Manifests, Mirrors};
use worker::Worker;

/// The time between two checks for orphans and changed manifests: short enough for a person who
/// edits a manifest to see the effect.
const SWEEP_PERIOD: Duration = Duration::from_secs(2);

struct Dispatcher {
    context: Arc<Context>,
    tasks: JoinSet<()>,
    /// The pods that the runtime has sandboxes of.
    in_runtime: watch::Receiver<Vec<Pod>>,
    manifests: Manifests,
    mirrors: watch::Sender<Mirrors>,
}

/// Runs the node's pods.
pub async fn run(context: Arc<Context>) {
    let mut pods = Reflector::new(
        &context.client,
        format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{}", context.name),
    );
    let mut tasks = JoinSet::new();
    let mirrors = watch::Sender::default();
    let (found, in_runtime) = watch::channel(Vec::new());
    tasks.spawn(relist::run(context.clone(), found));
    tasks.spawn(static_pods::keep_mirrors(context.clone(), mirrors.subscribe()));
    let mut dispatcher =
        Dispatcher { context, tasks, in_runtime, manifests: Manifests::default(), mirrors };

    let mut sweeps = tokio::time::interval(SWEEP_PERIOD);
    sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            change = pods.next() => dispatcher.dispatch(change),
            _ = sweeps.tick() => dispatcher.sweep(),
            Some(_) = dispatcher.tasks.join_next() => {}
        }
    }
}

impl Dispatcher {
    fn dispatch(&mut self, change: Change) {
        match change {
            Change::Replaced(all) => {
                let (mirrors, pods): (Vec<_>, _) =
                    all.into_iter().map(Pod::from_json).partition(static_pods::is_mirror);
                self.mirrors.send_replace(
                    mirrors.into_iter().map(|pod| (uid(&pod).to_owned(), pod)).collect(),
                );
                let workers = self.replace(pods, false);
                self.context.node_state.send_modify(|state| state.are_pods_listed = true);
                // A new pod must find the orphan of its name, to wait for it.
                self.sweep();
                self.spawn(workers);
            }
            Change::Applied(pod) if static_pods::is_mirror(Pod::of(&pod)) => {
                let pod = Pod::from_json(pod);
                self.mirrors.send_modify(|mirrors| drop(mirrors.insert(uid(&pod).to_owned(), pod)));
            }
            Change::Applied(pod) => {
                let worker = self.apply(Pod::from_json(pod));
                self.spawn(worker);
            }
            Change::Deleted(pod) => match self.context.pods.get(uid(Pod::of(&pod))) {
                Some(handle) => self.remove(&handle),
                None => {
                    self.mirrors.send_modify(|mirrors| drop(mirrors.remove(uid(Pod::of(&pod)))))
                }
            },
        }
    }

    /// Takes all pods of one source, and returns workers for the new ones.
    fn replace(&self, pods: Vec<Pod>, from_files: bool) -> Vec<Worker> {
        let present: BTreeSet<_> = pods.iter().map(uid).collect();
        for handle in self.context.pods.all() {
            let pod = handle.pod();
            if is_static(&pod) == from_files && !present.contains(uid(&pod)) {
                self.remove(&handle);
            }
        }
        pods.into_iter().filter_map(|pod| self.apply(pod)).collect()
    }

    /// Takes a version of a pod, and returns a worker if the pod is new.
    fn apply(&self, pod: Pod) -> Option<Worker> {
        let known = self.context.pods.get(uid(&pod));
        if known.as_ref().is_some_and(|handle| handle.is_removed() || is_static(&pod)) {
            return None;
        }

        let handle = known.clone().unwrap_or_default();
        if pod.metadata().has(ObjectMeta::RESOURCE_VERSION) {
            handle.stored.send_replace(Some(pod.clone()));
        }
        handle.desired.send_replace(pod);
        if known.is_some() {
            return None;
        }
        Some(Worker::register(self.context.clone(), handle))
    }

    /// Ends a pod that its source no longer has. Its replacement may run already, so only a static
    /// pod keeps its grace.
    fn remove(&self, handle: &PodHandle) {
        if handle.removed.set(()).is_err() {
            return;
        }
        let pod = handle.pod();
        tracing::debug!(
            namespace = pod.metadata().namespace(),
            name = pod.metadata().name(),
            uid = uid(&pod),
            "removing the pod: neither the API nor a manifest has it"
        );

        self.context.allocations.lock().remove(uid(&pod));
        self.context.fence.expire(uid(&pod));
        handle.stored.send_replace(None);
        handle.desired.send_modify(|pod| {
            pod.metadata_mut().set_default(ObjectMeta::DELETION_TIMESTAMP, Time::at(now_us()));
            if !is_static(pod) {
                pod.metadata_mut().set_deletion_grace_period_seconds(0);
            }
        });
    }

    /// Reads the manifests, and ends the orphans: pods that were removed while no agent ran.
    fn sweep(&mut self) {
        let mut workers = Vec::new();
        if self.context.flags.pod_manifest_path.is_some() {
            let from_files = self.manifests.read(&self.context);
            workers = self.replace(from_files, true);
        }
        if self.context.node_state.borrow().are_pods_listed {
            for orphan in self.orphans().into_values() {
                let handle = Arc::new(PodHandle {
                    desired: watch::Sender::new(orphan),
                    ..PodHandle::default()
                });
                self.remove(&handle);
                workers.push(Worker::register(self.context.clone(), handle));
            }
        }
        self.spawn(workers);
    }
    /// The pods, by UID, that have no worker but have a directory, a fence, devices or a sandbox.
    fn orphans(&self) -> BTreeMap<String, Pod> {
        let is_orphan = |uid: &str| self.context.pods.get(uid).is_none();

        let directories = files::list(&self.context.flags.pods_dir());
        let mut holders = self.context.fence.pods();
        holders.extend(self.context.resources.ledger().holders());
        let uids = directories
            .iter()
            .map(|directory| files::name(directory))
            .chain(holders.iter().map(String::as_str));
        let on_disk =
            uids.filter(|uid| is_orphan(uid)).map(|uid| typed!(Pod { metadata: { uid } }));

        let in_runtime: Vec<_> =
            self.in_runtime.borrow().iter().filter(|pod| is_orphan(uid(pod))).cloned().collect();
        on_disk.chain(in_runtime).map(|pod| (uid(&pod).to_owned(), pod)).collect()
    }

    fn spawn(&mut self, workers: impl IntoIterator<Item = Worker>) {
        for worker in workers {
            let span = worker.span();
            self.tasks.spawn(worker.run().instrument(span));
        }
    }
}
