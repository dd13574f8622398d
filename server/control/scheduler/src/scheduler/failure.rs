//! What happens to a pod that got no node: PostFilter, the nomination, and the report.

use std::sync::Arc;

use super::Scheduler;
use crate::decisions::Failure;
use crate::framework::{Cycle, Diagnosis, PluginSet, PostFilterResult, Preemption, Profile};
use crate::model::Pod;
use crate::plugins::gang_scheduling;
use crate::queue::Report;

/// An unchanged failure is reported again after this time. Each report is a write, and there may be
/// thousands of such pods.
const REPORT_INTERVAL_US: i64 = 60_000_000;

impl Scheduler {
    /// Handles a pod that fits on no node: runs PostFilter, and reports the failure. The pod then
    /// waits for a hint of the `rejecting` plugins; without them, for its backoff.
    pub(super) fn reject(
        &mut self,
        pod: &Arc<Pod>,
        profile: &Profile,
        cycle: &mut Cycle,
        diagnosis: &Diagnosis,
        rejecting: Option<PluginSet>,
    ) {
        let nodes = self.cluster.order().len();
        if nodes == 0 {
            let failure = Failure::new(pod, "no nodes available to schedule pods".to_owned());
            return self.handle_failure(failure, rejecting);
        }

        let mut failure = Failure::new(pod, diagnosis.message(nodes));
        match self.post_filter(pod, profile, cycle, diagnosis) {
            None => {}
            Some(PostFilterResult::Impossible(why)) => {
                failure.message += &format!(" preemption: {why}")
            }
            Some(PostFilterResult::Wait) => {
                failure.message +=
                    " preemption: not eligible due to a terminating pod on the nominated node.";
                failure.nominated = self.cluster.nomination(pod).map(|info| info.node.name.clone());
            }
            Some(PostFilterResult::Release(requests)) => {
                failure.message += " deallocation of ResourceClaim completed";
                failure.releases = requests;
            }
            Some(PostFilterResult::Preempt(candidates)) => {
                return self.call_extenders_for_victims(failure, candidates, rejecting);
            }
        }
        self.handle_failure(failure, rejecting);
    }

    pub(super) fn post_filter(
        &mut self,
        pod: &Pod,
        profile: &Profile,
        cycle: &mut Cycle,
        diagnosis: &Diagnosis,
    ) -> Option<PostFilterResult> {
        // Until the cache shows the evictions, a second search could choose further victims.
        let is_untouched = |victim: &Arc<Pod>| {
            self.cluster
                .pod(&victim.key)
                .is_some_and(|(known, _)| known.uid == victim.uid && !known.is_deleting)
        };
        if self.queue.entry(pod)?.victims.iter().any(is_untouched) {
            return Some(PostFilterResult::Wait);
        }

        let mut plugins = profile.plugins.iter().filter(|enabled| enabled.has_post_filter);
        plugins.find_map(|enabled| enabled.plugin.post_filter(pod, cycle, diagnosis, &self.cluster))
    }

    /// Adds a preemption to a failure. Nominated pods of lower priority lose the node.
    pub(super) fn preempt(
        &mut self,
        failure: &mut Failure,
        Preemption { node, victims, .. }: Preemption,
    ) {
        let nominated_pods =
            self.cluster.find(&node).map(|index| self.cluster.node(index).nominated_pods.clone());
        for nominee in nominated_pods
            .iter()
            .flatten()
            .filter(|other| other.class.priority < failure.pod.class.priority)
        {
            self.nominate(nominee, None);
        }

        let staying = victims.iter().filter(|victim| !victim.is_deleting);
        failure.victims = staying
            .flat_map(|victim| gang_scheduling::disrupted_with(victim, &self.cluster))
            .collect();
        failure.victims.sort_by(|a, b| a.key.cmp(&b.key));
        failure.victims.dedup_by(|a, b| a.key == b.key);
        failure.nominated = Some(node);

        if !failure.victims.is_empty()
            && let Some(queued) = self.queue.entry(&failure.pod)
        {
            queued.victims = failure.victims.clone().into();
        }
    }

    /// After a failed eviction, forgets the victims of a pod and of its group, so that the next
    /// attempt searches again.
    pub(super) fn retry_preemption(&mut self, pod: &Pod) {
        let peers: Vec<_> =
            pod.class.group.iter().flat_map(|group| self.queue.members(group)).cloned().collect();
        for waiting in peers.iter().map(Arc::as_ref).chain([pod]) {
            if let Some(queued) = self.queue.entry(waiting) {
                queued.victims = Arc::default();
            }
        }
        if self.queue.entry(pod).is_some_and(|queued| !queued.is_in_flight()) {
            self.queue.fail(pod, None, self.now_us);
        }
    }

    /// Ends an attempt after an error, unless the pod is bound or gone by now.
    pub(super) fn abort(&mut self, pod: &Arc<Pod>, message: String) {
        if self.queue.entry(pod).is_some() {
            if !pod.is_resizing() {
                self.unplace(&pod.key);
            }
            self.handle_failure(Failure { is_error: true, ..Failure::new(pod, message) }, None);
        }
    }

    /// Lets a pod wait for a hint of the rejecting plugins, or for its backoff. Reports the failure
    /// unless it repeats a recent one.
    pub(super) fn handle_failure(&mut self, failure: Failure, rejecting: Option<PluginSet>) {
        if !failure.pod.is_resizing() {
            self.nominate(&failure.pod, failure.nominated.as_deref());
        }
        self.cluster.retries += 1;
        self.queue.fail(&failure.pod, rejecting, self.now_us);

        let Some(queued) = self.queue.entry(&failure.pod) else { return };
        let text = format!("{}{:?}", failure.message, failure.nominated);
        let hash = xxhash_rust::xxh3::xxh3_64(text.as_bytes());
        let is_repeated = queued
            .reported
            .is_some_and(|last| last.hash == hash && self.now_us < last.at_us + REPORT_INTERVAL_US);
        let has_actions = !failure.victims.is_empty() || !failure.releases.is_empty();
        if !is_repeated || has_actions {
            queued.reported = Some(Report { hash, at_us: self.now_us });
            self.decisions.failures.push(failure);
        }
    }
}
