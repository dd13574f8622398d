//! Scores. Each case must hold for several seeds, so that no tie decides it.

use api_json::{Value, json};

use super::world::*;
use crate::Resource::{Node, Service};

#[track_caller]
fn check(profile: Value, arrange: impl Fn(&mut World), spec: Value, expected: &str) {
    for seed in 0..8 {
        let mut world = World::configured(&json!({"profiles": [profile]}), seed);
        arrange(&mut world);
        assert_eq!(world.schedule("new", &spec), expected, "seed {seed}: {spec}");
    }
}

fn only(plugin: &str, args: Value) -> Value {
    json!({"plugins": {"score": {"disabled": [{"name": "*"}], "enabled": [{"name": plugin}]}}, "pluginConfig": [{"name": plugin, "args": args}]})
}

#[test]
fn allocation_strategies() {
    let load = |world: &mut World| {
        world.bound("a", "n1", &cpu(800, 0));
        world.bound("b", "n2", &cpu(400, 0));
    };
    let shape = json!([{"utilization": 0}, {"utilization": 50, "score": 10}, {"utilization": 100}]);
    for (kind, expected) in
        [("LeastAllocated", "n3"), ("MostAllocated", "n1"), ("RequestedToCapacityRatio", "n2")]
    {
        let args = json!({"scoringStrategy": {"type": kind, "requestedToCapacityRatio": {"shape": shape}}});
        check(only("NodeResourcesFit", args), load, cpu(100, 0), expected);
    }
}

#[test]
fn balanced_allocation() {
    let memory_heavy = |world: &mut World| world.bound("a", "n2", &asks(json!({"memory": "32Gi"})));
    check(only("NodeResourcesBalancedAllocation", json!({})), memory_heavy, cpu(500, 0), "n2");
}

#[test]
fn image_locality() {
    let images = json!({"status": {"images": [{"names": ["host:5000/app:latest"], "sizeBytes": 900_000_000}]}});
    check(
        json!({}),
        |world| world.put(Node, "n2", images.clone()),
        json!({"containers": [{"image": "host:5000/app"}]}),
        "n2",
    );
}

#[test]
fn soft_taints_and_simulated_nodes() {
    let arrange = |world: &mut World| {
        world.put(
            Node,
            "n1",
            json!({"spec": {"taints": [{"key": "k", "effect": "PreferNoSchedule"}]}}),
        );
        world.put(
            Node,
            "n3",
            json!({"status": {"nodeInfo": {"containerRuntimeVersion": "simulated://1"}}}),
        );
    };
    check(json!({}), arrange, json!({}), "n2");
}

#[test]
fn preferred_affinities() {
    let node =
        json!({PREFERRED: [{"weight": 1, "preference": on_host("n2")["nodeSelectorTerms"][0]}]});
    check(json!({}), |_| (), json!({"affinity": {"nodeAffinity": node}}), "n2");
    check(only("NodeAffinity", json!({"addedAffinity": node})), |_| (), json!({}), "n2");
    let prefers = |kind: &str, key| json!({"affinity": {kind: {PREFERRED: [{"weight": 5, "podAffinityTerm": term("web", key)}]}}});
    let plain = |world: &mut World| world.bound("a", "n1", &json!({}));
    check(json!({}), plain, prefers("podAffinity", "host"), "n1");
    check(json!({}), plain, prefers("podAntiAffinity", "zone"), "n3");
    check(
        json!({}),
        |world| world.bound("a", "n2", &prefers("podAffinity", "host")),
        json!({}),
        "n2",
    );
}

#[test]
fn soft_and_default_spreading() {
    check(
        json!({}),
        |world| world.bound("a", "n1", &json!({})),
        spread("zone", "ScheduleAnyway"),
        "n3",
    );
    let behind_service = |world: &mut World| {
        world.bound("a", "n1", &json!({}));
        world.put(Service, "ns/web", json!({"spec": {"selector": {"app": "web"}}}));
    };
    check(json!({}), behind_service, json!({}), "n3");
}

#[test]
fn equal_pods_spread_evenly() {
    let mut world = World::new();
    (0..30).for_each(|i| world.pod(&format!("p{i}"), &cpu(1, 0)));
    let bindings = world.decide().bindings;
    assert_eq!(
        ["n1", "n2", "n3"].map(|node| bindings.iter().filter(|one| one.node == node).count()),
        [10; 3]
    );
}
