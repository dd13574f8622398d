//! Consults extenders, about one pod at a time: they keep accounts of their own. Events go on meanwhile, so their advice is
//! checked against the cache as it is when it arrives.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_json::Text;

use super::Scheduler;
use crate::cache::NodeIndex;
use crate::config::Extender;
use crate::decisions::{Advice, Consultation, Failure, Question};
use crate::framework::{Diagnosis, PluginSet, Preemption, score};
use crate::model::Pod;
use crate::plugins;

/// The best score that an extender gives.
const SCORE_MAX: i64 = 10;

/// The attempt that waits for advice.
pub(super) struct Pending {
    /// The pod; for a preemption, with the reason why it does not fit.
    failure: Failure,
    candidates: Vec<Preemption>,
}

impl Scheduler {
    /// Returns whether there is an extender to wait for.
    pub(super) fn consult_about_nodes(&mut self, pod: &Arc<Pod>, nodes: &[NodeIndex]) -> bool {
        let extenders = self.config.extenders_for(pod, Extender::judges_nodes);
        if extenders.is_empty() || nodes.is_empty() {
            return false;
        }
        let question = Question::Nodes(nodes.iter().map(|node| self.cluster.node(*node).node.name.clone()).collect());
        self.decisions.consultation = Some(Consultation { pod: pod.clone(), extenders, question });
        self.consulting = Some(Pending { failure: Failure::new(pod, String::new()), candidates: Vec::new() });
        true
    }

    /// Preempts, after asking the extenders that want a say.
    pub(super) fn consult_about_victims(
        &mut self,
        failure: Failure,
        candidates: Vec<Preemption>,
        rejecting: PluginSet,
    ) {
        let extenders = self.config.extenders_for(&failure.pod, |extender| !extender.preempt_verb.is_empty());
        if extenders.is_empty() {
            return self.preempt_least(failure, candidates, Some(rejecting));
        }
        let question = Question::Preemptions(candidates.clone());
        self.decisions.consultation = Some(Consultation { pod: failure.pod.clone(), extenders, question });
        self.consulting = Some(Pending { failure, candidates });
    }

    fn preempt_least(&mut self, mut failure: Failure, candidates: Vec<Preemption>, rejecting: Option<PluginSet>) {
        match plugins::default_preemption::least_harmful(candidates) {
            Some(chosen) => self.preempt(&mut failure, chosen),
            None => failure.message += " preemption: no candidate node for preemption",
        }
        self.park(failure, rejecting);
    }

    pub(super) fn follow(&mut self, advice: Result<Advice, String>) {
        let Some(pending) = self.consulting.take() else { return };
        let Some(pod) = self.queue.entry(&pending.failure.pod).map(|queued| queued.pod.clone()) else { return };
        self.contained(&pod, |this| this.resume(&pod, pending, advice));
    }

    fn resume(&mut self, pod: &Arc<Pod>, Pending { failure, mut candidates }: Pending, advice: Result<Advice, String>) {
        match advice {
            Err(message) => self.abort(pod, message),
            Ok(Advice::Nodes { scores, rejected }) => self.choose_among(pod, &scores, rejected),
            Ok(Advice::Victims(approved)) => {
                for candidate in &mut candidates {
                    let uids = approved.get(&candidate.node).map(Vec::as_slice).unwrap_or_default();
                    let pods =
                        self.cluster.find(&candidate.node).into_iter().flat_map(|node| &self.cluster.node(node).pods);
                    candidate.victims = pods.filter(|other| uids.contains(&other.uid)).cloned().collect();
                }
                self.preempt_least(failure, candidates, None);
            }
        }
    }

    fn choose_among(&mut self, pod: &Arc<Pod>, scores: &BTreeMap<Text, i64>, rejected: BTreeMap<Text, String>) {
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
            this.reject(pod, profile, cycle, &diagnosis);
            // No event tells when an extender changes its mind: the pod is tried again after its backoff.
            if this.consulting.is_none() {
                this.queue.fail(pod, None, this.now_us);
            }
        });
    }
}
