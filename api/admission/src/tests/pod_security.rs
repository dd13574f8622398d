//! PodSecurity.

use api_json::{Value, json};

use super::{Scene, pod};

fn namespace(level: &str, version: &str) -> Value {
    json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": level, "pod-security.kubernetes.io/enforce-version": version}}})
}

fn enforcing(level: &str, version: &str) -> Scene {
    Scene::new().with("namespaces/ns", namespace(level, version))
}

#[test]
fn baseline_refuses_access_to_the_node() {
    let of_container = |context| pod(json!({}), json!({"securityContext": context}));
    for (pod, expected) in [
        (of_container(json!({"capabilities": {"add": ["CHOWN"]}})), ""),
        (
            of_container(json!({"capabilities": {"add": ["BPF"]}})),
            "container \"c\" must not include \"BPF\" in",
        ),
        (
            of_container(json!({"privileged": true})),
            "violates PodSecurity \"baseline:latest\": privileged (container \"c\"",
        ),
        (of_container(json!({"procMount": "Unmasked"})), "procMount to \"Unmasked\""),
        (
            of_container(json!({"appArmorProfile": {"type": "Unconfined"}})),
            "AppArmor profile type to \"Unconfined\"",
        ),
        (
            of_container(json!({"seLinuxOptions": {"type": "spc_t", "user": "u"}})),
            "type \"spc_t\"; user may not be set",
        ),
        (of_container(json!({"windowsOptions": {"hostProcess": true}})), "hostProcess=true"),
        (
            pod(json!({"securityContext": {"seccompProfile": {"type": "Unconfined"}}}), json!({})),
            "seccompProfile (pod must not",
        ),
        (
            pod(json!({"hostPID": true}), json!({"ports": [{"hostPort": 80}]})),
            "(hostPID=true), hostPort (container \"c\" uses hostPort 80)",
        ),
        (
            pod(json!({"volumes": [{"name": "v", "hostPath": {"path": "/"}}]}), json!({})),
            "hostPath volumes (volume \"v\")",
        ),
        (
            pod(json!({}), json!({"livenessProbe": {"httpGet": {"host": "h"}}})),
            "uses probe or lifecycle host \"h\"",
        ),
    ] {
        enforcing("baseline", "latest").expect("pods/p", pod, expected);
    }
}

#[test]
fn restricted_demands_each_hardening() {
    for (field, value, expected) in [
        ("runAsUser", json!(1), ""),
        ("runAsUser", json!(0), "must not set runAsUser=0"),
        ("runAsNonRoot", json!(false), "must not set securityContext.runAsNonRoot=false"),
        (
            "seccompProfile",
            json!(null),
            "pod or container \"c\" must set securityContext.seccompProfile.type",
        ),
        (
            "capabilities",
            json!({"add": ["KILL"]}),
            "drop=[\"ALL\"]; container \"c\" must not include \"KILL\"",
        ),
        ("allowPrivilegeEscalation", json!(null), "allowPrivilegeEscalation != false"),
    ] {
        let mut context = json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "Localhost"}});
        context[field] = value;
        let pod = pod(
            json!({"securityContext": {"runAsNonRoot": true}}),
            json!({"securityContext": context}),
        );
        enforcing("restricted", "latest").expect("pods/p", pod, expected);
    }
}

#[test]
fn a_version_pins_the_standard() {
    let pod =
        pod(json!({"securityContext": {"sysctls": [{"name": "net.ipv4.tcp_rmem"}]}}), json!({}));
    enforcing("baseline", "v1.31").expect(
        "pods/p",
        pod.clone(),
        "\"baseline:v1.31\": forbidden sysctls",
    );
    enforcing("baseline", "v1.32").expect("pods/p", pod, "");
    Scene::new().expect("namespaces/ns", namespace("baseline", "1.31"), "v1.x");
    Scene::new().expect("namespaces/ns", namespace("strict", "latest"), "must be one of");
}

#[test]
fn workloads_and_existing_pods_get_warnings() {
    let pod = pod(json!({"hostPID": true}), json!({}));
    let (_, outcome) =
        enforcing("baseline", "latest").send("jobs/j", json!({"spec": {"template": pod}})).unwrap();
    assert_eq!(
        outcome.warnings,
        ["would violate PodSecurity \"baseline:latest\": host namespaces (hostPID=true)"]
    );
    let scene = Scene::new().with("pods/a", pod.clone()).with("pods/b", pod.clone());
    let (_, outcome) = scene.send("namespaces/ns", namespace("baseline", "latest")).unwrap();
    assert_eq!(outcome.warnings[1..], ["a (and 1 other pod): host namespaces"]);
    scene.with("namespaces/ns", namespace("baseline", "latest")).expect("pods/a", pod, "");
}

#[test]
fn the_template_of_each_workload_is_checked() {
    let holder = json!({"template": pod(json!({"hostPID": true}), json!({}))});
    let plurals = [
        "daemonsets",
        "deployments",
        "jobs",
        "replicasets",
        "replicationcontrollers",
        "statefulsets",
    ];
    let workloads = plurals.map(|plural| (plural, json!({"spec": holder})));
    let others = [
        ("cronjobs", json!({"spec": {"jobTemplate": {"spec": holder}}})),
        ("podtemplates", holder),
    ];
    for (plural, object) in workloads.into_iter().chain(others) {
        let (_, outcome) =
            enforcing("baseline", "latest").send(&format!("{plural}/w"), object).unwrap();
        assert_eq!(outcome.warnings.len(), 1, "{plural}");
    }
}
