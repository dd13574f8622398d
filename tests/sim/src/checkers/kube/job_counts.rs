//! Jobs count exactly: never a pod that has not ended, and at the end every pod once.

use std::collections::{BTreeMap, BTreeSet};

use crate::checkers::checker::{Checker, CommittedEntry};
use crate::kube::objects::Object;
use crate::workloads::jobs::{JOBS, SCENARIO};
use crate::workloads::scenario::PODS;

/// The pods that each Job has ever had, by its UID.
#[derive(Default)]
pub struct JobCounts(BTreeMap<String, Pods>);

#[derive(Debug, Default)]
struct Pods {
    all: BTreeSet<String>,
    succeeded: BTreeSet<String>,
}

impl Checker for JobCounts {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            if let Some(pod) = SCENARIO.object(PODS, event)
                && let Some(owner) = pod.metadata.owner_references.first()
            {
                let pods = self.0.entry(owner.uid.clone()).or_default();
                pods.all.insert(pod.metadata.name.clone());
                pods.succeeded
                    .extend((pod.status["phase"] == "Succeeded").then_some(pod.metadata.name));
            }
            let Some(job) = SCENARIO.object(JOBS, event) else { continue };
            let pods = self.0.entry(job.metadata.uid.clone()).or_default();
            if !pods.agree_with(&job) {
                violations.push(format!(
                    "at revision {}: {} had {pods:?}, and says {}",
                    event.revision, job.metadata.name, job.status
                ));
            }
        }
    }
}

impl Pods {
    /// A pod that is deleted while it runs may count as failed, however it ends.
    fn agree_with(&self, job: &Object) -> bool {
        let (succeeded, counted) =
            (job.count("succeeded"), job.count("succeeded") + job.count("failed"));
        let is_over = job.is("Complete") || job.is("Failed");
        succeeded <= self.succeeded.len()
            && (counted == self.all.len() || (counted < self.all.len() && !is_over))
            && (!job.is("Complete") || job.spec["completions"].as_u64() == Some(succeeded as u64))
    }
}
