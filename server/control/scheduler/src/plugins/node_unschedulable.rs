//! NodeUnschedulable: a cordoned node takes only pods that tolerate it.

use std::sync::Arc;

use api_kinds::pod::tolerations::TaintFields;
use api_types::core::TaintEffect;
use planted_bugs::planted_panic;

use crate::cache::{Cluster, NodeInfo};
use crate::framework::{
    ClusterEvent, Plugin, PluginState, PreFilterResult, Registration, Rejection,
};
use crate::model::{Pod, PodClass};

pub const PLUGIN: Registration = Registration {
    name: "NodeUnschedulable",
    points: &["preFilter", "filter"],
    weight: 0,
    build: |_| Ok(Box::new(NodeUnschedulable)),
};

const CORDON: TaintFields<'static> = TaintFields {
    key: "node.kubernetes.io/unschedulable",
    value: "",
    effect: TaintEffect::NoSchedule.as_str(),
};

struct NodeUnschedulable;

impl Plugin for NodeUnschedulable {
    fn pre_filter(&self, pod: &Arc<Pod>, _: &Cluster) -> PreFilterResult {
        planted_panic!("scheduler", pod.name);
        Ok(if pod.class.tolerates(&CORDON) { None } else { Some(Box::new(Self)) })
    }

    fn queueing_hint(&self, _: &PodClass, event: ClusterEvent<'_>) -> bool {
        matches!(event, ClusterEvent::NodeChanged(node) if !node.is_cordoned)
    }
}

impl PluginState for NodeUnschedulable {
    fn filter(&self, info: &NodeInfo, _: &Cluster) -> Result<(), Rejection> {
        Rejection::unresolvable("node(s) were unschedulable").unless(!info.node.is_cordoned)
    }
}
