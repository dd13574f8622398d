//! Rolling updates: at every revision a Deployment has no more pods than `maxSurge` allows, and no
//! fewer available pods than `maxUnavailable` allows.
//!
//! Between two convergences the size moves between the sizes requested since the first: they are
//! the bounds.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::checkers::checker::{Checker, CommittedEntry};
use crate::kube::objects::{self, DEPLOYMENTS, Object, PODS};
use crate::workloads::deployments::SLACK;

/// A Deployment that has been converged for so long has no earlier decision under way: longer than
/// a controller's call may take.
const SETTLED_US: u64 = 2_500_000;

/// Deployments and their pods, as the log has them.
#[derive(Default)]
pub struct Deployments {
    deployments: BTreeMap<String, Deployment>,
    /// By key: the application, whether the pod is alive, whether it is available.
    pods: BTreeMap<Bytes, (String, bool, bool)>,
}

#[derive(Default)]
struct Deployment {
    size: usize,
    smaller: usize,
    larger: usize,
    /// When it converged, and its size then; `None` while it does not match its spec.
    converged: Option<(u64, usize)>,
    /// It has converged before: until then no number of available pods is promised.
    has_converged: bool,
}

impl Checker for Deployments {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            if let Some(object) = objects::object(event, DEPLOYMENTS) {
                self.learn(&object, entry.at_us);
            } else if let Some(pod) = objects::object(event, PODS) {
                let key = event.entry.key_bytes();
                match event.deleted {
                    true => drop(self.pods.remove(&key)),
                    false => {
                        let state =
                            (pod.metadata.labels.app.clone(), pod.is_alive(), pod.is_available());
                        self.pods.insert(key, state);
                    }
                }
                let how = self.out_of_bounds(&pod.metadata.labels.app);
                violations.extend(how.map(|how| format!("at revision {}: {how}", event.revision)));
            }
        }
    }
}

impl Deployments {
    fn learn(&mut self, object: &Object, at_us: u64) {
        let counts = self.count(&object.metadata.name);
        let size = object.replicas();
        let deployment = self
            .deployments
            .entry(object.metadata.name.clone())
            .or_insert_with(|| Deployment { smaller: size, larger: size, ..Deployment::default() });
        let told =
            ["replicas", "updatedReplicas", "availableReplicas"].map(|field| object.count(field));
        let observed =
            object.status["observedGeneration"].as_i64() == Some(object.metadata.generation);
        let is_converged = observed && told == [size; 3] && counts == (size, size);
        if let Some((_, settled)) =
            deployment.converged.filter(|(since_us, _)| at_us >= since_us + SETTLED_US)
        {
            // Sizes that were requested earlier no longer bound it.
            (deployment.smaller, deployment.larger) = (settled, settled);
        }
        if deployment.converged.is_none() {
            // As in Kubernetes, scaling down during a rollout shrinks ReplicaSets in proportion,
            // whichever has the available pods.
            deployment.smaller =
                deployment.smaller.saturating_sub(deployment.size.saturating_sub(size));
        }
        deployment.size = size;
        deployment.smaller = deployment.smaller.min(size);
        deployment.larger = deployment.larger.max(size);
        deployment.has_converged |= is_converged;
        deployment.converged = is_converged.then(|| deployment.converged.unwrap_or((at_us, size)));
    }

    /// How many pods of an application are alive, and how many of them are available.
    fn count(&self, app: &str) -> (usize, usize) {
        let pods = || self.pods.values().filter(|(of, ..)| of == app);
        (
            pods().filter(|(_, alive, _)| *alive).count(),
            pods().filter(|(.., available)| *available).count(),
        )
    }

    fn out_of_bounds(&self, app: &str) -> Option<String> {
        let deployment = self.deployments.get(app)?;
        let (alive, available) = self.count(app);
        let (most, least) = (deployment.larger + SLACK, deployment.smaller.saturating_sub(SLACK));
        if alive > most {
            return Some(format!("{app} has {alive} pods, of at most {most}"));
        }
        (deployment.has_converged && available < least)
            .then(|| format!("{app} has {available} available pods, of at least {least}"))
    }
}
