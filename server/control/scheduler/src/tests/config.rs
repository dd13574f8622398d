//! `KubeSchedulerConfiguration`: errors, profiles, extenders.

use std::collections::BTreeMap;

use api_json::{Value, json};

use super::world::*;
use crate::{ExtenderResult, Outcome};

#[test]
fn errors_name_the_field() {
    let plugins = |plugins: Value| json!({"profiles": [{"plugins": plugins}]});
    let args =
        |name, args: Value| json!({"profiles": [{"pluginConfig": [{"name": name, "args": args}]}]});
    for (fields, expected) in [
        (json!({"kind": "Policy"}), "expected apiVersion"),
        (json!({"profile": []}), "unknown field `profile`"),
        (json!({"podMaxBackoffSeconds": 0}), "podMaxBackoffSeconds: Invalid value: 0"),
        (
            json!({"percentageOfPlacementsToScore": 101}),
            "percentageOfPlacementsToScore: Invalid value",
        ),
        (
            json!({"profiles": [{"percentageOfPlacementsToScore": -1}]}),
            "profiles[0]: percentageOfPlacementsToScore: Invalid value",
        ),
        (json!({"profiles": [{}, {}]}), "profiles.schedulerName: Duplicate value"),
        (
            plugins(json!({"score": {"enabled": [{"name": "NodePorts"}]}})),
            "profiles[0]: plugins.score: Invalid value",
        ),
        (
            plugins(json!({"multiPoint": {"disabled": [{"name": "*"}]}})),
            "plugins.queueSort: Required value",
        ),
        (
            args("NodeResourcesFit", json!({"scoringStrategy": {"type": "Best"}})),
            "unknown variant `Best`",
        ),
        (
            args("VolumeBinding", json!({"shape": [{"score": 11}]})),
            "shape.score: Invalid value: 11",
        ),
        (json!({"extenders": [{"prioritizeVerb": "p"}]}), "extenders[0]: weight"),
        (json!({"extenders": [{"httpTimeout": "soon"}]}), "extenders[0]: httpTimeout"),
    ] {
        let error = config(&fields).err().unwrap_or_default();
        assert!(error.contains(expected), "{fields}: {error:?}");
    }
}

#[test]
fn each_profile_has_its_plugins() {
    let lax = json!({"schedulerName": "lax", "plugins": {"filter": {"disabled": [{"name": "NodeResourcesFit"}]}}});
    let mut world = World::configured(
        &json!({"leaderElection": {"leaderElect": true}, "profiles": [{}, lax]}),
        0,
    );
    assert_eq!(world.schedule("a", &cpu(2000, 0)), "3 Insufficient cpu");
    assert_eq!(
        world.schedule(
            "b",
            &merged(cpu(2000, 0), &json!({"schedulerName": "lax", "nodeSelector": {"zone": "b"}}))
        ),
        "n3"
    );
}

#[test]
fn the_advice_of_extenders_is_checked_against_the_cache() {
    let managed = json!([{"name": "x.io/fpga", "ignoredByScheduler": true}]);
    let mut world = World::configured(
        &json!({"extenders": [{"filterVerb": "f", "bindVerb": "b", "managedResources": managed}]}),
        0,
    );
    assert_eq!(world.schedule("plain", &json!({"nodeSelector": {"zone": "b"}})), "n3");
    world.pod("a", &asks(json!({"cpu": "1", "x.io/fpga": "1"})));
    assert!(world.decide().extender_call.is_some());
    world.bound("meanwhile", "n1", &cpu(1, 0));
    let scores = BTreeMap::from([("n1".into(), 10), ("n2".into(), 0), ("n3".into(), 5)]);
    world.finish(Outcome::ExtendersAnswered(Ok(ExtenderResult::Nodes {
        scores,
        rejected: BTreeMap::new(),
    })));
    let binding = world.decide().bindings.remove(0);
    assert_eq!((&*binding.node, binding.extender), ("n3", Some(0)));
}

#[test]
fn an_extenders_rejection_doubles_the_backoff_once() {
    let fields = json!({"podMaxBackoffSeconds": 60, "extenders": [{"filterVerb": "f"}]});
    let mut world = World::configured(&fields, 0);
    world.pod("a", &cpu(1, 0));
    let mut calls_s = Vec::new();
    for now_s in 0..16 {
        world.now_s = now_s;
        if world.decide().extender_call.is_some() {
            calls_s.push(now_s);
            let rejected = ["n1", "n2", "n3"].map(|node| (node.into(), "no".to_owned())).into();
            let result = ExtenderResult::Nodes { scores: BTreeMap::new(), rejected };
            world.finish(Outcome::ExtendersAnswered(Ok(result)));
        }
    }
    assert_eq!(calls_s, [0, 1, 3, 7, 15]);
}

#[test]
fn names_of_old_and_new_versions_are_accepted() {
    for (point, name) in [
        ("permit", "GangScheduling"),
        ("placementFeasible", "GangScheduling"),
        ("reserve", "DefaultPreemption"),
        ("bind", "DeferredPodScheduling"),
    ] {
        let plugins = json!({point: {"enabled": [{"name": name}]}});
        let profile = json!({"plugins": plugins, "percentageOfPlacementsToScore": 5});
        let fields = json!({"percentageOfPlacementsToScore": 100, "profiles": [profile]});
        assert_eq!(config(&fields).err(), None);
    }
}
