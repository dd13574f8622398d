//! Filters that look at nodes and pods.

use api_json::{Value, json};

use super::world::*;
use crate::Resource::{Namespace, Node, Pod};

/// Asks each node alone, by cordoning the others. `n1` is patched, and runs a pod unless `placed`
/// is null.
#[track_caller]
fn check(patch: &Value, placed: &Value, spec: Value, expected: [&str; 3]) {
    let nodes = ["n1", "n2", "n3"];
    for (node, reason) in nodes.into_iter().zip(expected) {
        let mut world = World::new();
        nodes.iter().for_each(|other| {
            world.put(Node, other, json!({"spec": {"unschedulable": *other != node}}))
        });
        world.put(Node, "n1", patch.as_object().cloned().unwrap_or_default().into());
        if !placed.is_null() {
            world.bound("placed", "n1", placed);
        }
        let expected = if reason.is_empty() {
            node.to_owned()
        } else {
            format!("1 {reason}, 2 node(s) were unschedulable")
        };
        assert_eq!(world.schedule("new", &spec), expected, "{spec} on {node}");
    }
}

const NONE: &Value = &Value::Null;

#[test]
fn cordons_and_taints() {
    let tainted =
        |effect| json!({"spec": {"taints": [{"key": "k", "value": "5", "effect": effect}]}});
    let no = "node(s) had untolerated taint(s)";
    for (toleration, expected) in [
        (json!({"key": "k", "value": "6"}), no),
        (json!({"key": "k", "value": "5"}), ""),
        (json!({"key": "k", "operator": "Gt", "value": "4"}), ""),
        (json!({"key": "k", "operator": "Exists", "effect": "NoExecute"}), no),
    ] {
        check(
            &tainted("NoSchedule"),
            NONE,
            json!({"tolerations": [toleration]}),
            [expected, "", ""],
        );
    }
    check(&tainted("PreferNoSchedule"), NONE, json!({}), [""; 3]);
    let mut world = World::new();
    world.put(Node, "n3", json!({"spec": {"unschedulable": true}}));
    assert_eq!(
        world.schedule(
            "a",
            &json!({"nodeSelector": {"zone": "b"}, "tolerations": [{"operator": "Exists"}]})
        ),
        "n3"
    );
}

#[test]
fn node_affinity() {
    let no = "node(s) didn't match Pod's node affinity/selector";
    check(NONE, NONE, json!({"nodeSelector": {"zone": "b"}}), [no, no, ""]);
    let required = |terms: Value| json!({"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}}}});
    let zone = json!({"matchExpressions": [{"key": "zone", "operator": "In", "values": ["b"]}]});
    let name =
        json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]});
    check(NONE, NONE, required(json!([zone, name])), ["", no, ""]);
    check(NONE, NONE, required(json!([{}])), [no; 3]);
    let daemon = merged(cpu(2000, 0), &required(json!([name])));
    assert_eq!(
        World::new().schedule("a", &daemon),
        "1 Insufficient cpu, 2 node(s) didn't satisfy plugin(s) [NodeAffinity]"
    );
}

#[test]
fn resources() {
    let half = &asks(json!({"cpu": "500m", "memory": "32Gi"}));
    check(NONE, half, cpu(500, 0), [""; 3]);
    check(
        NONE,
        half,
        asks(json!({"cpu": "501m", "memory": "33Gi"})),
        ["Insufficient cpu, 1 Insufficient memory", "", ""],
    );
    check(NONE, NONE, asks(json!({"x.io/gpu": "2"})), ["Insufficient x.io/gpu"; 3]);
    check(
        &json!({"status": {"allocatable": {"pods": "1"}}}),
        half,
        json!({}),
        ["Too many pods", "", ""],
    );
    let sidecar = json!({"restartPolicy": "Always", "resources": {"requests": {"cpu": "300m"}}});
    let init = json!({"resources": {"requests": {"cpu": "800m"}}});
    check(NONE, NONE, json!({"initContainers": [sidecar, init]}), ["Insufficient cpu"; 3]);
    check(NONE, NONE, json!({"initContainers": [init, sidecar]}), [""; 3]);
    check(NONE, NONE, merged(init, &json!({"overhead": {"cpu": "201m"}})), ["Insufficient cpu"; 3]);
}

#[test]
fn a_shrinking_pod_holds_its_resources_until_the_node_agrees() {
    let mut world = World::new();
    let holds = |cpu| json!({"status": {"containerStatuses": [{"name": "c", "allocatedResources": {"cpu": cpu}}]}});
    world.bound("old", "n3", &cpu(100, 0));
    world.put(Pod, "ns/old", holds("900m"));
    assert!(
        world
            .schedule("new", &merged(cpu(500, 0), &json!({"nodeSelector": {"zone": "b"}})))
            .starts_with("1 Insufficient cpu")
    );
    world.put(Pod, "ns/old", holds("100m"));
    world.settle();
    assert_eq!(world.fate("new"), "n3");
}

#[test]
fn a_refused_resize_of_a_whole_pod_takes_no_room() {
    let mut world = World::new();
    let requests = |cpu| json!({"resources": {"requests": {"cpu": cpu}}});
    world.bound("old", "n3", &requests("900m"));
    world.put(Pod, "ns/old", json!({"status": requests("100m")}));
    let new = merged(cpu(500, 0), &json!({"nodeSelector": {"zone": "b"}}));
    assert!(world.schedule("new", &new).starts_with("1 Insufficient cpu"));
    let refused = json!({"type": "PodResizePending", "reason": "Infeasible"});
    world.put(Pod, "ns/old", json!({"status": {"conditions": [refused]}}));
    world.settle();
    assert_eq!(world.fate("new"), "n3");
}

#[test]
fn host_ports() {
    let port = |ip, protocol| json!({"containers": [{"ports": [{"hostPort": 80, "hostIP": ip, "protocol": protocol}]}]});
    let taken = ["node(s) didn't have free ports for the requested pod ports", "", ""];
    check(NONE, &port("0.0.0.0", "TCP"), port("10.0.0.1", "TCP"), taken);
    check(NONE, &port("10.0.0.2", "TCP"), port("10.0.0.1", "TCP"), [""; 3]);
    check(NONE, &port("", "TCP"), port("", "UDP"), [""; 3]);
}

#[test]
fn declared_features() {
    let declares =
        json!({"status": {"declaredFeatures": ["RestartAllContainersOnContainerExits"]}});
    let no = "node(s) didn't match Pod's required features";
    check(
        &declares,
        NONE,
        json!({"containers": [{"restartPolicyRules": [{"action": "RestartAllContainers"}]}]}),
        ["", no, no],
    );
}

#[test]
fn topology_spread() {
    let (skewed, any) = ("node(s) didn't match pod topology spread constraints", &json!({}));
    check(NONE, any, spread("zone", "DoNotSchedule"), [skewed, skewed, ""]);
    check(NONE, any, spread("host", "DoNotSchedule"), [skewed, "", ""]);
    check(NONE, any, spread("zone", "ScheduleAnyway"), [""; 3]);
    check(
        NONE,
        NONE,
        spread("rack", "DoNotSchedule"),
        [&*format!("{skewed} (missing required label)"); 3],
    );
    let elsewhere = "node(s) didn't match Pod's node affinity/selector";
    let mut confined =
        merged(spread("zone", "DoNotSchedule"), &json!({"nodeSelector": {"zone": "a"}}));
    check(NONE, any, confined.clone(), ["", "", elsewhere]);
    confined["topologySpreadConstraints"][0]["minDomains"] = 2.into();
    check(NONE, any, confined, [skewed, skewed, elsewhere]);
}

#[test]
fn an_empty_spread_selector_counts_all_pods_and_none_counts_none() {
    let skewed = "node(s) didn't match pod topology spread constraints";
    for (selector, expected) in [(json!({}), [skewed, skewed, ""]), (Value::Null, [""; 3])] {
        let mut spec = spread("zone", "DoNotSchedule");
        spec["topologySpreadConstraints"][0]["labelSelector"] = selector;
        check(NONE, &json!({}), spec, expected);
    }
}

#[test]
fn pod_affinity() {
    let (near, apart) =
        ("node(s) didn't match pod affinity rules", "node(s) didn't match pod anti-affinity rules");
    let unwanted = "node(s) didn't satisfy existing pods anti-affinity rules";
    let web = || term("web", "zone");
    check(NONE, &json!({}), rule("podAffinity", web()), ["", "", near]);
    check(NONE, NONE, rule("podAffinity", web()), [""; 3]);
    check(NONE, NONE, rule("podAffinity", term("db", "zone")), [near; 3]);
    check(NONE, &json!({}), rule("podAntiAffinity", web()), [apart, apart, ""]);
    check(NONE, &rule("podAntiAffinity", web()), json!({}), [unwanted, unwanted, ""]);
}

#[test]
fn pod_affinity_follows_the_labels_of_namespaces() {
    let mut world = World::new();
    world.put(
        Pod,
        "other/db",
        json!({"metadata": {"labels": {"app": "db"}}, "spec": {"nodeName": "n2"}}),
    );
    let term =
        merged(term("db", "host"), &json!({"namespaceSelector": {"matchLabels": {"team": "x"}}}));
    assert_eq!(
        world.schedule("a", &rule("podAffinity", term)),
        "3 node(s) didn't match pod affinity rules"
    );
    world.put(Namespace, "other", json!({"metadata": {"labels": {"team": "x"}}}));
    world.settle();
    assert_eq!(world.fate("a"), "n2");
}

#[test]
fn an_old_agent_gets_no_pod_until_it_is_upgraded() {
    let mut world = World::new();
    assert_eq!(world.schedule("kept", &json!({"nodeSelector": {"host": "n1"}})), "n1");
    ["n1", "n2", "n3"].into_iter().for_each(|node| world.run_version(node, OLD_AGENT));
    assert_eq!(
        world.schedule("p", &json!({"tolerations": [{"operator": "Exists"}]})),
        "3 node(s) had a Trireme agent that is too old and must be upgraded"
    );
    assert_eq!(world.fate("kept"), "n1");

    world.run_version("n2", NEW_AGENT);
    world.settle();
    assert_eq!(world.fate("p"), "n2");
}

#[test]
fn only_a_real_agent_of_trireme_can_be_too_old() {
    for (version, runtime, is_too_old) in [
        (OLD_AGENT, "containerd://2.0.0", true),
        (OLD_AGENT, "simulated://1", false),
        (NEW_AGENT, "containerd://2.0.0", false),
        ("v1.42.0-trireme-0.10.0", "containerd://2.0.0", false),
        ("v1.42.0-trireme-1.0.0", "containerd://2.0.0", false),
        ("v1.36.0-trireme-dev", "containerd://2.0.0", false),
        ("v1.36.2", "containerd://2.0.0", false),
        ("", "", false),
    ] {
        let info = json!({"kubeletVersion": version, "containerRuntimeVersion": runtime});
        let mut world = World::new();
        world.put(Node, "n1", json!({"status": {"nodeInfo": info}}));
        let fate = world.schedule("p", &json!({"nodeSelector": {"host": "n1"}}));
        assert_eq!(fate != "n1", is_too_old, "{version} {runtime}: {fate}");
    }
}
