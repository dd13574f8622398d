//! The pod garbage collector: deletes pods whose end no kubelet will report, and finished pods when there are too many.

use api_kinds::core::node::NODE;
use api_kinds::pod::POD;
use api_types::ConditionStatus;
use api_types::core::{self, Node, PodPhase, PodStatus};

use crate::controllers::pod_disruption;
use crate::objects::{NodeExt, Pod};
use crate::{Change, Controller, Deletion, Index, Intent, Key, Now, Plan, Target, View};

pub(crate) static CONTROLLER: Controller = Controller::new("pod-garbage-collector", wakes, reconcile).of(&POD);

/// Deletes the oldest finished pods. One key stands for the whole cluster.
pub(crate) static FINISHED: Controller = Controller::new(
    "terminated-pod-garbage-collector",
    |_, change| change.new_pod().filter(|pod| pod.finished()).map(|_| Key::default()).into_iter().collect(),
    trim_finished,
);

/// A node that registers late finds its pods still there.
const QUARANTINE_US: i64 = 40_000_000;
/// The most finished pods that are kept (`--terminated-pod-gc-threshold`).
const FINISHED_MAX: usize = 12_500;
/// How long too many finished pods gather before they are sorted (`gcCheckPeriod`).
const TRIM_PERIOD_US: i64 = 20_000_000;

/// Why no kubelet will report the end of a pod.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Abandoned {
    NeverBound,
    NodeGone,
    NodeOutOfService,
}

fn abandoned(view: &View, pod: &Pod) -> Option<Abandoned> {
    if pod.node.is_empty() {
        return pod.meta.deleting.then_some(Abandoned::NeverBound);
    }
    let key = Key::new("", &*pod.node);
    let Some(node) = view.body::<Node>(&key) else {
        return view.decoding_panic(&NODE, &key).is_none().then_some(Abandoned::NodeGone);
    };
    let is_stuck = pod.meta.deleting && node.is_out_of_service() && node.readiness() != Some(ConditionStatus::True);
    is_stuck.then_some(Abandoned::NodeOutOfService)
}

fn wakes(view: &View, change: &Change) -> Vec<Key> {
    if change.is(&NODE) && (change.new.is_none() || change.both_of().any(Node::is_out_of_service)) {
        return view.pods.on_node(&change.key.name).map(|pod| pod.meta.key()).collect();
    }
    change.new_pod().and_then(|pod| abandoned(view, pod)).map(|_| change.key.clone()).into_iter().collect()
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    let Some(pod) = view.pods.get(key) else { return Plan::default() };
    let Some(why) = abandoned(view, pod) else { return Plan::default() };
    let due_us = pod.meta.created_us + QUARANTINE_US;
    if why == Abandoned::NodeGone && now.wall_us < due_us {
        return Plan { again_at_us: Some(due_us), ..Plan::default() };
    }
    let is_held = !pod.meta.finalizers.is_empty();
    if is_held && !pod.finished() {
        // The controllers that hold it wait for its end.
        let mut status = PodStatus::default();
        if why == Abandoned::NodeGone {
            let condition = pod_disruption::target("DeletionByPodGC", "PodGC: node no longer exists");
            status = pod_disruption::status_with(view, pod, condition, now);
        }
        status.set_phase(PodPhase::Failed);
        return Plan::of([Intent::merge_status::<core::Pod>(&pod.meta, status)]);
    }
    if is_held && pod.meta.deleting { Plan::default() } else { Plan::of([force_delete(pod)]) }
}

fn trim_finished(view: &View, _: &Key, now: &Now) -> Plan {
    let excess = view.count(&Index::FinishedPods).saturating_sub(FINISHED_MAX);
    if excess == 0 {
        return Plan::default();
    }
    let observation = now.observe("too many".to_owned());
    if let Some(due_us) = now.until(&observation, TRIM_PERIOD_US) {
        return Plan { again_at_us: Some(due_us), observation: Some(observation), ..Plan::default() };
    }
    let mut pods: Vec<_> = view.pods_by(Index::FinishedPods).collect();
    pods.sort_by_key(|pod| pod.meta.created_us);
    Plan::of(pods.into_iter().take(excess).map(|pod| force_delete(pod)))
}

pub(super) fn force_delete(pod: &Pod) -> Intent {
    let deletion = Deletion { uid: Some(pod.meta.uid.clone()), grace_period_s: Some(0), ..Deletion::default() };
    Intent::Delete { target: Target::of(&POD, &pod.meta.namespace, &pod.meta.name), deletion }
}
