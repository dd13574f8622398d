//! Calls of extenders, about one pod at a time, because extenders keep accounts of their own.
//! Events go on meanwhile, so an answer is checked against the cache as it is when the answer
//! arrives.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_json::Text;

use super::Scheduler;
use crate::cache::NodeIndex;
use crate::config::Extender;
use crate::decisions::{ExtenderArgs, ExtenderCall, ExtenderResult, Failure};
use crate::framework::{Diagnosis, PluginSet, Preemption, score};
use crate::model::Pod;
use crate::plugins;

/// The best score that an extender gives.
const SCORE_MAX: i64 = 10;

/// The attempt that waits for extenders.
pub(super) struct Pending {
    /// The pod; for a preemption, with the reason why it does not fit.
    failure: Failure,
    candidates: Vec<Preemption>,
}

impl Scheduler {
    /// Returns whether there is an extender to wait for.
    pub(super) fn call_extenders_for_nodes(&mut self, pod: &Arc<Pod>, nodes: &[NodeIndex]) -> bool {
        let extenders = self.config.extenders_for(pod, Extender::filters_or_scores);
        if extenders.is_empty() || nodes.is_empty() {
            return false;
        }
        let names = nodes.iter().map(|node| self.cluster.node(*node).node.name.clone());
        let args = ExtenderArgs::Nodes(names.collect());
        self.decisions.extender_call = Some(ExtenderCall { pod: pod.clone(), extenders, args });
        self.awaiting_extenders =
            Some(Pending { failure: Failure::new(pod, String::new()), candidates: Vec::new() });
        true
    }

    /// Preempts, after asking the extenders that have a `preemptVerb`.
    pub(super) fn call_extenders_for_victims(
        &mut self,
        failure: Failure,
        candidates: Vec<Preemption>,
        rejecting: Option<PluginSet>,
    ) {
        let extenders =
            self.config.extenders_for(&failure.pod, |extender| !extender.preempt_verb.is_empty());
        if extenders.is_empty() {
            return self.preempt_best_candidate(failure, candidates, rejecting);
        }
        let args = ExtenderArgs::Preemptions(candidates.clone());
        self.decisions.extender_call =
            Some(ExtenderCall { pod: failure.pod.clone(), extenders, args });
        self.awaiting_extenders = Some(Pending { failure, candidates });
    }

    fn preempt_best_candidate(
        &mut self,
        mut failure: Failure,
        candidates: Vec<Preemption>,
        rejecting: Option<PluginSet>,
    ) {
        match plugins::default_preemption::select_candidate(candidates) {
            Some(chosen) => self.preempt(&mut failure, chosen),
            None => failure.message += " preemption: no candidate node for preemption",
        }
        self.handle_failure(failure, rejecting);
    }

    pub(super) fn resume_after_extenders(&mut self, result: Result<ExtenderResult, String>) {
        let Some(pending) = self.awaiting_extenders.take() else { return };
        let Some(pod) = self.queue.entry(&pending.failure.pod).map(|queued| queued.pod.clone())
        else {
            return;
        };
        self.contained(&pod, |this| this.resume(&pod, pending, result));
    }

    fn resume(
        &mut self,
        pod: &Arc<Pod>,
        Pending { failure, mut candidates }: Pending,
        result: Result<ExtenderResult, String>,
    ) {
        match result {
            Err(message) => self.abort(pod, message),
            Ok(ExtenderResult::Nodes { scores, rejected }) => {
                self.choose_among(pod, &scores, rejected)
            }
            Ok(ExtenderResult::Victims(approved)) => {
                for candidate in &mut candidates {
                    let uids = approved.get(&candidate.node).map(Vec::as_slice).unwrap_or_default();
                    let node = self.cluster.find(&candidate.node);
                    let pods = node.into_iter().flat_map(|node| &self.cluster.node(node).pods);
                    candidate.victims =
                        pods.filter(|other| uids.contains(&other.uid)).cloned().collect();
                }
                self.preempt_best_candidate(failure, candidates, None);
            }
        }
    }

    /// Assumes the pod on the best node that the extenders approved and that is still feasible.
    fn choose_among(
        &mut self,
        pod: &Arc<Pod>,
        scores: &BTreeMap<Text, i64>,
        rejected: BTreeMap<Text, String>,
    ) {
        let config = self.config.clone();
        let Some(profile) = config.profile(&pod.class) else { return };
        self.with_cycle(pod, profile, |this, cycle| {
            let cluster = &this.cluster;
            let approved: Vec<_> = scores.keys().filter_map(|name| cluster.find(name)).collect();
            let nodes = cycle.feasible_among(&approved, pod, cluster);
            let bonus = |node| scores[&cluster.node(node).node.name] * (score::MAX / SCORE_MAX);
            if let Some(node) = cycle.best(&nodes, bonus, cluster) {
                let assumption = this.assume(pod, node, cycle);
                return this.commit(assumption);
            }

            let mut diagnosis = Diagnosis::clone(&cycle.diagnose(pod, cluster));
            rejected.into_values().for_each(|reason| diagnosis.add(reason, 1));
            // No event tells when an extender changes its mind: the pod is tried again after its
            // backoff.
            this.reject(pod, profile, cycle, &diagnosis, None);
        });
    }
}
