//! Kinds and fields that `--runtime-config` or a feature gate turns off.

use api_json::{Value, json};
use api_kinds::Gate;

use crate::server::Server;

#[tokio::test]
async fn a_kind_that_is_off_leaves_routes_discovery_and_openapi() {
    let all = Server::new().await;
    let configure = |config: &mut api_rest::Config| {
        config.gates.set("GenericWorkload=false").unwrap();
        config.runtime_config.set("batch/v1/cronjobs=false,policy/v1=false").unwrap();
    };
    let fewer = all.member(all.store.clone(), configure).await;
    for (server, expected) in [(&all, true), (&fewer, false)] {
        for path in [
            "/apis/batch/v1/cronjobs",
            "/apis/policy/v1",
            "/apis/scheduling.k8s.io/v1beta1/podgroups",
        ] {
            assert_eq!(
                server.get(path).await.code.as_u16(),
                if expected { 200 } else { 404 },
                "{path}"
            );
        }
        for path in ["/apis/batch/v1", "/openapi/v3/apis/batch/v1"] {
            let document = String::from_utf8_lossy(&server.get(path).await.body).into_owned();
            assert_eq!(document.contains("cronjobs"), expected, "{path}");
        }
        server.get("/apis/batch/v1/jobs").await.ok();
    }
    let index = async |server: &Server| {
        server.get("/openapi/v3").await.ok()["paths"]["apis/batch/v1"].clone()
    };
    assert_ne!(index(&all).await, index(&fewer).await, "clients keep documents by their hash");
}

#[tokio::test]
async fn an_alpha_version_shows_the_same_objects_on_request() {
    let plain = Server::new().await;
    let configure = |config: &mut api_rest::Config| {
        drop(config.runtime_config.set("scheduling.k8s.io/v1alpha3"))
    };
    let alpha = plain.member(plain.store.clone(), configure).await;
    let path =
        |version: &str| format!("/apis/scheduling.k8s.io/{version}/namespaces/default/podgroups");
    let group =
        json!({"metadata": {"name": "a"}, "spec": {"schedulingPolicy": {"gang": {"minCount": 2}}}});
    assert_eq!(plain.post(&path("v1alpha3"), &group).await.code, 404);
    let created = alpha.post(&path("v1alpha3"), &group).await.ok();
    let stored = plain.get(&format!("{}/a", path("v1beta1"))).await.ok();
    assert_eq!(created["apiVersion"], "scheduling.k8s.io/v1alpha3");
    assert_eq!(
        (stored["apiVersion"].as_str(), &stored["spec"]),
        (Some("scheduling.k8s.io/v1beta1"), &created["spec"])
    );
}

#[tokio::test]
async fn a_gate_that_is_turned_off_drops_or_refuses_its_field() {
    let container = |more: Value| {
        let mut container = json!({"name": "c", "image": "i"});
        more.as_object()
            .unwrap()
            .iter()
            .for_each(|(name, value)| container[name.as_str()] = value.clone());
        container
    };
    let template = |spec: Value| {
        ("/api/v1/namespaces/default/podtemplates", json!({"template": {"spec": spec}}))
    };
    let restarts = |action: &str| {
        let rules = json!([{"action": action, "exitCodes": {"operator": "In", "values": [1]}}]);
        template(
            json!({"containers": [container(json!({"restartPolicy": "Never", "restartPolicyRules": rules}))]}),
        )
    };
    let slice = |device: Value| {
        let pool = json!({"name": "p", "resourceSliceCount": 1});
        let spec =
            json!({"driver": "a.example", "allNodes": true, "pool": pool, "devices": [device]});
        ("/apis/resource.k8s.io/v1/resourceslices", json!({"spec": spec}))
    };
    let shared = {
        let policy = json!({"default": "2", "validRange": {"min": "1", "step": "1"}});
        slice(
            json!({"name": "d", "allowMultipleAllocations": true, "capacity": {"a": {"value": "9", "requestPolicy": policy}}}),
        )
    };
    let metric = json!({"metric": {"name": "m"}, "target": {"type": "Value", "value": "1"}});
    let autoscaler = json!({"spec": {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"},
        "minReplicas": 0, "maxReplicas": 1, "metrics": [{"type": "External", "external": metric}],
    }});
    let driver = (
        "/apis/storage.k8s.io/v1/csidrivers",
        json!({"spec": {"preventPodSchedulingIfMissing": true}}),
    );
    let all = Server::new().await;
    // With the gate off, the answer has this code. One that succeeds lacks the text.
    for (gate, (path, mut object), code, text) in [
        (Gate::ContainerRestartRules, restarts("Restart"), 201, "Never"),
        (
            Gate::RestartAllContainersOnContainerExits,
            restarts("RestartAllContainers"),
            422,
            "RestartAllContainers",
        ),
        (Gate::DRAConsumableCapacity, shared, 201, "requestPolicy"),
        (Gate::VolumeLimitScaling, driver, 201, "preventPodSchedulingIfMissing"),
        (
            Gate::HPAScaleToZero,
            ("/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers", autoscaler),
            422,
            "minReplicas",
        ),
    ] {
        let fewer = all
            .member(all.store.clone(), |config| config.gates = config.gates.with(gate, false))
            .await;
        object["metadata"] = json!({"name": "a"});
        for (server, expected) in [(&all, (201, true)), (&fewer, (code, code == 422))] {
            let answer = server.post(&format!("{path}?dryRun=All"), &object).await;
            let mut body = answer.json();
            body["metadata"] = Value::Null;
            assert_eq!(
                (answer.code.as_u16(), body.to_string().contains(text)),
                expected,
                "{gate:?}: {body}"
            );
        }
    }
}

#[tokio::test]
async fn a_gate_that_is_turned_off_ends_its_default() {
    let all = Server::new().await;
    let off = all.member(all.store.clone(), |config| {
        config.gates = config.gates.with(Gate::VolumeLimitScaling, false)
    });
    let off = off.await;
    let driver = json!({"metadata": {"name": "a"}, "spec": {}});
    // It is not in managedFields either.
    for (server, has_default) in [(&all, true), (&off, false)] {
        let created = server.post("/apis/storage.k8s.io/v1/csidrivers?dryRun=All", &driver).await;
        assert_eq!(created.ok().to_string().contains("preventPod"), has_default);
    }
}

#[tokio::test]
async fn a_retired_gate_ends_no_rule() {
    let policy = json!({"spec": {"ingress": [{"from": [{"ipBlock": {"cidr": "10.0.0.1/8"}}]}]}});
    let service = json!({"spec": {"type": "LoadBalancer", "ports": [{"port": 80}], "loadBalancerSourceRanges": ["10.0.0.1/8"]}});
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"});
    let autoscaler = json!({"spec": {"scaleTargetRef": target, "maxReplicas": 1}});
    let all = Server::new().await;
    let server = all.member(all.store.clone(), |config| {
        config.gates.set("StrictIPCIDRValidation=false,HPAGeneration=false").unwrap();
    });
    let server = server.await;
    for (path, mut object, code, text) in [
        (
            "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies",
            policy,
            422,
            "beyond the prefix",
        ),
        ("/api/v1/namespaces/default/services", service, 422, "beyond the prefix"),
        (
            "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers",
            autoscaler,
            201,
            "generation",
        ),
    ] {
        object["metadata"] = json!({"name": "a"});
        let answer = server.post(&format!("{path}?dryRun=All"), &object).await;
        let body = answer.json().to_string();
        assert_eq!((answer.code.as_u16(), body.contains(text)), (code, true), "{body}");
    }
}
