//! The plugins that are off by default, and the settings of the admission configuration file.

use api_json::{Value, from_settings, json};

use super::{Scene, pod};
use crate::Chain;

fn scene(plugin: &str, annotations: Value) -> Scene {
    let chain = Chain::new(&[plugin.to_owned()], &["DefaultTolerationSeconds".to_owned()]).unwrap();
    Scene { chain, ..Scene::new() }
        .with("namespaces/ns", json!({"metadata": {"annotations": annotations}}))
}

#[test]
fn hard_anti_affinity_is_limited_to_the_node() {
    let scene = scene("LimitPodHardAntiAffinityTopology", json!({}));
    for (key, expected) in [("kubernetes.io/hostname", ""), ("zone", "has TopologyKey zone")] {
        let required =
            json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": key}]});
        scene.expect(
            "pods/p",
            pod(json!({"affinity": {"podAntiAffinity": required}}), json!({})),
            expected,
        );
    }
}

#[test]
fn node_selectors_are_merged_and_held_to_the_whitelist() {
    let settings = json!({"podNodeSelectorPluginConfig": {"clusterDefaultNodeSelector": "pool=a", "ns": "pool=a, ssd=yes"}});
    let mut plain = scene("PodNodeSelector", json!({}));
    plain.settings.node_selectors = from_settings(&settings).unwrap();
    let selecting = |selector: Value| pod(json!({"nodeSelector": selector}), json!({}));
    let admitted = plain.admitted("pods/p", selecting(json!({"ssd": "yes"})));
    assert_eq!(admitted["spec"]["nodeSelector"], json!({"pool": "a", "ssd": "yes"}));
    plain.expect(
        "pods/p",
        selecting(json!({"pool": "b"})),
        "conflicts with its namespace node label selector",
    );
    plain.expect(
        "pods/p",
        selecting(json!({"gpu": "yes"})),
        "conflict with its namespace whitelist",
    );
    let annotated =
        scene("PodNodeSelector", json!({"scheduler.alpha.kubernetes.io/node-selector": "pool=c"}));
    assert_eq!(
        annotated.admitted("pods/p", selecting(json!({})))["spec"]["nodeSelector"],
        json!({"pool": "c"})
    );
}

#[test]
fn tolerations_are_merged_and_held_to_the_whitelist() {
    let (wide, narrow) = (
        json!({"key": "a", "operator": "Exists"}),
        json!({"key": "a", "operator": "Equal", "value": "1"}),
    );
    let defaults =
        json!({"scheduler.alpha.kubernetes.io/defaultTolerations": json!([wide]).to_string()});
    let mut scene = scene("PodTolerationRestriction", defaults);
    let brief = |seconds: i64| json!({"key": "b", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds});
    scene.settings.tolerations = from_settings(&json!({"whitelist": [wide, brief(60)]})).unwrap();
    let tolerating = |tolerations: Value| pod(json!({"tolerations": tolerations}), json!({}));
    let admitted = scene.admitted("pods/p", tolerating(json!([narrow, brief(30)])));
    assert_eq!(admitted["spec"]["tolerations"], json!([brief(30), wide]));
    scene.expect("pods/p", tolerating(json!([brief(61)])), "conflict with its cluster whitelist");
    // A pod with requests tolerates memory pressure, which this whitelist lacks.
    scene.expect(
        "pods/p",
        pod(json!({}), json!({"resources": {"requests": {"cpu": "1"}}})),
        "whitelist",
    );
}

#[test]
fn pod_security_has_defaults_and_exemptions() {
    let check = |exemptions: Value, labels: Value, expected: &str| {
        let mut scene = Scene::new().with("namespaces/ns", json!({"metadata": {"labels": labels}}));
        scene = scene.with("runtimeclasses/kata", json!({}));
        scene.settings.pod_security =
            from_settings(&json!({"defaults": {"enforce": "baseline"}, "exemptions": exemptions}))
                .unwrap();
        scene.expect(
            "pods/p",
            pod(json!({"hostPID": true, "runtimeClassName": "kata"}), json!({})),
            expected,
        );
    };
    check(json!({"usernames": ["bob"]}), json!({}), "violates PodSecurity \"baseline:latest\"");
    check(json!({}), json!({"pod-security.kubernetes.io/enforce": "privileged"}), "");
    check(json!({"usernames": ["jane"]}), json!({}), "");
    check(json!({"namespaces": ["ns"]}), json!({}), "");
    check(json!({"runtimeClasses": ["kata"]}), json!({}), "");
}

#[test]
fn limited_resources_need_a_quota() {
    let scope = json!({"scopeName": "PriorityClass", "operator": "In", "values": ["high"]});
    let limited = json!({"limitedResources": [{"resource": "pods", "matchContains": ["requests.cpu"], "matchScopes": [scope]}]});
    let mut scene = Scene::new().with("priorityclasses/high", json!({"value": 1}));
    scene.settings.quota = from_settings(&limited).unwrap();
    let important = || pod(json!({"priorityClassName": "high"}), json!({}));
    let busy = || pod(json!({}), json!({"resources": {"requests": {"cpu": "1"}}}));
    scene.expect("pods/p", pod(json!({}), json!({})), "");
    scene.expect("pods/p", busy(), "insufficient quota to consume: requests.cpu");
    scene.expect(
        "pods/p",
        important(),
        "insufficient quota to match these scopes: [{PriorityClass In [high]}]",
    );
    let scene =
        scene.with("resourcequotas/a", json!({"status": {"hard": {"requests.cpu": "2"}}})).with(
            "resourcequotas/b",
            json!({"spec": {"scopeSelector": {"matchExpressions": [scope]}}}),
        );
    scene.expect("pods/p", busy(), "");
    scene.expect("pods/p", important(), "");
}
