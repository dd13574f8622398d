//! The node of the sweep: the real planners, over a runtime in which every action succeeds at once.

use api_json::Value;
use api_types::View;
use api_types::core::{Node, Pod};
use trireme_pod_planner::policy::admission::Allocations;
use trireme_pod_planner::spec::limits::{self, Limits};
use trireme_pod_planner::spec::{containers, env};
use trireme_pod_planner::sync::{self, Action, Instance, Observed, Sandbox, State, report};
use trireme_rule_planner::{Dataplane, LocalNode, Resource};

/// Rounds of planning for a pod: enough for volumes, the sandbox, some init containers and the
/// rest.
const ROUNDS: usize = 6;

/// Starts a pod, and returns the status that the node would report.
pub(crate) fn run_pod(pod: &Value, node: &Value, now_us: i64) -> Value {
    let (pod, node) = (Pod::of(pod), Node::of(node));
    drop(Allocations::default().admit(pod, node, &[]));
    drop(Limits::of_pod(pod));
    for container in pod.spec().containers().iter().take(ROUNDS) {
        drop((
            Limits::of_container(pod, container),
            limits::oom_score_adj(pod, container, 1 << 40),
            env::literals(container),
        ));
    }
    let mut observed = Observed::default();
    for _ in 0..ROUNDS {
        for action in sync::step(pod, &observed, now_us).actions.into_iter().take(ROUNDS) {
            match action {
                Action::Mount => observed.mounted = true,
                Action::RunSandbox { attempt } => {
                    let ips = vec!["10.244.0.2".to_owned()];
                    observed.sandboxes.push(Sandbox {
                        is_legacy: false,
                        id: "s".to_owned(),
                        attempt,
                        ready: true,
                        ips,
                    });
                }
                Action::Start { name, attempt, .. } if containers::named(pod, &name).is_some() => {
                    let (id, sandbox_id) = (name.clone(), "s".to_owned());
                    observed.instances.push(Instance {
                        id,
                        sandbox_id,
                        name,
                        attempt,
                        state: State::Running,
                        ..Instance::default()
                    });
                }
                _ => {}
            }
        }
    }
    let context = report::Context {
        previous: pod.status(),
        host_ip: "192.0.2.1",
        runtime: "sweep",
        resize_pending: None,
        now_us,
    };
    report::merge(pod.status(), &report::status(pod, &observed, context)).into_json()
}

/// Makes the rules of the node's network, from the objects at each path.
pub(crate) fn plan_network(mut list: impl FnMut(&str) -> Vec<Value>) {
    let mut dataplane = Dataplane::new(LocalNode {
        name: "n1".into(),
        address: [192, 0, 2, 1].into(),
        subnets: "10.244.0.0/24".parse().into_iter().collect(),
        connects_pods: true,
        proxies_services: true,
        external_addresses: Vec::new(),
    });
    for (resource, path) in [
        (Resource::Services, "/api/v1/services"),
        (Resource::EndpointSlices, "/apis/discovery.k8s.io/v1/endpointslices"),
        (Resource::ServiceCidrs, "/apis/networking.k8s.io/v1/servicecidrs"),
        (Resource::Nodes, "/api/v1/nodes"),
        (Resource::NetworkPolicies, "/apis/networking.k8s.io/v1/networkpolicies"),
        (Resource::Namespaces, "/api/v1/namespaces"),
        (Resource::Pods, "/network/pods"),
    ] {
        dataplane.replace(resource, &list(path));
    }
    drop(dataplane.reload());
}
