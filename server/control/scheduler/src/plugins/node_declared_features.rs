//! NodeDeclaredFeatures: a pod that needs a feature of the kubelet goes to a node that declares it
//! (KEP-5328). A Trireme agent that is older than the release before this one gets no pod.

use std::sync::Arc;

use api_json::Text;

use crate::cache::{Cluster, NodeInfo};
use crate::framework::{
    ClusterEvent, Plugin, PluginState, PreFilterResult, Registration, Rejection,
};
use crate::model::{Pod, PodClass};

pub const PLUGIN: Registration = Registration {
    name: "NodeDeclaredFeatures",
    points: &["preFilter", "filter"],
    weight: 0,
    build: |_| Ok(Box::new(NodeDeclaredFeatures)),
};

struct NodeDeclaredFeatures;

impl Plugin for NodeDeclaredFeatures {
    fn pre_filter(&self, pod: &Arc<Pod>, _: &Cluster) -> PreFilterResult {
        let mut needed: Vec<Text> = Vec::new();
        if pod.class.containers.iter().any(|container| container.restarts_all) {
            needed.push("RestartAllContainersOnContainerExits".into());
        }
        if pod.class.is_user_namespace_on_host_network {
            needed.push("UserNamespacesHostNetworkSupport".into());
        }
        Ok(Some(Box::new(Needed { features: needed })))
    }

    fn queueing_hint(&self, _: &PodClass, event: ClusterEvent<'_>) -> bool {
        matches!(event, ClusterEvent::NodeChanged(_))
    }
}

struct Needed {
    features: Vec<Text>,
}

impl PluginState for Needed {
    fn filter(&self, info: &NodeInfo, _: &Cluster) -> Result<(), Rejection> {
        Rejection::unresolvable("node(s) had a Trireme agent that is too old and must be upgraded")
            .unless(!info.node.has_old_agent)?;
        let has_all =
            self.features.iter().all(|feature| info.node.declared_features.contains(feature));
        Rejection::unresolvable("node(s) didn't match Pod's required features").unless(has_all)
    }
}
