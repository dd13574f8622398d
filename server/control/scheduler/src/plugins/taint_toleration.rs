//! TaintToleration: taints keep pods away that do not tolerate them; `PreferNoSchedule` lowers the
//! score. A simulated node scores as if it had one such taint more: where there are real nodes,
//! pods are meant to run.

use std::sync::Arc;

use crate::cache::{Cluster, NodeIndex, NodeInfo};
use crate::framework::{
    ClusterEvent, Plugin, PluginState, PreFilterResult, Registration, Rejection, score,
};
use crate::model::{Pod, PodClass};

pub const PLUGIN: Registration = Registration {
    name: "TaintToleration",
    points: &["preFilter", "filter", "preScore", "score"],
    weight: 3,
    build: |_| Ok(Box::new(TaintToleration)),
};

struct TaintToleration;

impl Plugin for TaintToleration {
    fn pre_filter(&self, pod: &Arc<Pod>, _: &Cluster) -> PreFilterResult {
        Ok(Some(Box::new(Tolerations(pod.class.clone()))))
    }

    fn queueing_hint(&self, class: &PodClass, event: ClusterEvent<'_>) -> bool {
        matches!(event, ClusterEvent::NodeChanged(node) if class.tolerates_node(node))
    }
}

struct Tolerations(Arc<PodClass>);

impl PluginState for Tolerations {
    fn filter(&self, info: &NodeInfo, _: &Cluster) -> Result<(), Rejection> {
        Rejection::unresolvable("node(s) had untolerated taint(s)")
            .unless(self.0.tolerates_node(&info.node))
    }

    fn normalize_score(&self, nodes: &[NodeIndex], cluster: &Cluster) -> Vec<i64> {
        if !cluster.has_soft_taints() {
            return Vec::new();
        }
        let untolerated = |node: &NodeIndex| {
            let node = &cluster.node(*node).node;
            let taints =
                node.taints.iter().filter(|taint| !taint.is_hard() && !self.0.tolerates(*taint));
            taints.count() as i64 + i64::from(node.is_simulated)
        };
        score::normalized(nodes.iter().map(untolerated))
            .into_iter()
            .map(|share| score::MAX - share)
            .collect()
    }
}
