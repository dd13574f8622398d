//! Preemption for a deferred resize: a bound pod evicts pods of lower priority from its node, so
//! that the node can grant the resize.
//!
//! The pod waits in the queue, and stays in the cache with its larger request, which keeps new pods
//! out of the room. It is never nominated or assumed, and extenders are not asked.

use std::sync::Arc;

use super::Scheduler;
use crate::decisions::Failure;
use crate::framework::{Cycle, Diagnosis, DryRun, PostFilterResult, Profile};
use crate::model::Pod;
use crate::plugins::{default_preemption, node_resources_fit};

impl Scheduler {
    pub(super) fn attempt_resize(&mut self, pod: &Arc<Pod>, profile: &Profile) {
        // This plugin's hint covers changes of nodes, and pods that leave or shrink.
        let waits_for = Some(profile.set_of(node_resources_fit::PLUGIN.name));
        // An old agent keeps its pods, and its node would take no replacement for a victim.
        let node = self.cluster.find(&pod.node_name).map(|node| self.cluster.node(node));
        let Some(info) = node.filter(|info| !info.node.has_old_agent) else {
            return self.queue.fail(pod, waits_for, self.now_us);
        };

        let mut diagnosis = Diagnosis::default();
        if info.node.forbids_resize_preemption {
            diagnosis.add("node had resize preemption disabled", 1);
            return self.handle_failure(Failure::new(pod, diagnosis.message(1)), waits_for);
        }

        let mut cycle = Cycle::new(profile, pod, &self.cluster);
        let reasons = DryRun::new(&mut cycle, info, &self.cluster).rejection_reasons(pod);
        let Some(reasons) = reasons else {
            // The pod leaves the queue when it shows the condition.
            self.decisions.fitting_resizes.push(pod.clone());
            return self.queue.fail(pod, waits_for, self.now_us);
        };

        reasons.into_iter().for_each(|reason| diagnosis.add(reason, 1));
        diagnosis.resolvable.push(info.index);
        let mut failure = Failure::new(pod, diagnosis.message(1));
        match self.post_filter(pod, profile, &mut cycle, &diagnosis) {
            Some(PostFilterResult::Preempt(candidates)) => {
                if let Some(chosen) = default_preemption::select_candidate(candidates) {
                    self.preempt(&mut failure, chosen);
                }
            }
            Some(PostFilterResult::Wait) => {
                failure.message +=
                    " preemption: not eligible due to a terminating pod on the assigned node.";
            }
            Some(PostFilterResult::Impossible(why)) => {
                failure.message += &format!(" preemption: {why}");
            }
            Some(PostFilterResult::Release(_)) | None => {}
        }
        self.handle_failure(failure, waits_for);
    }
}
