//! `pods/eviction` and budgets: who may go, and what the others are told.

use api_json::{Value, json};
use http::StatusCode;

use crate::server::{Answer, Server};

const PODS: &str = "/api/v1/namespaces/default/pods";
const BUDGETS: &str = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
const MERGE: &str = "application/merge-patch+json";

async fn server() -> Server {
    let server = Server::new().await;
    server
        .post(
            "/api/v1/namespaces/default/serviceaccounts",
            &json!({"metadata": {"name": "default"}}),
        )
        .await
        .ok();
    server
}

/// A pod in a phase, ready or not, that is bound to a node.
async fn pod(server: &Server, name: &str, phase: &str, ready: &str) {
    let spec = json!({"nodeName": "n1", "containers": [{"name": "c", "image": "i"}]});
    server
        .post(PODS, &json!({"metadata": {"name": name, "labels": {"app": "a"}}, "spec": spec}))
        .await
        .ok();
    let status =
        json!({"status": {"phase": phase, "conditions": [{"type": "Ready", "status": ready}]}});
    server.patch(&format!("{PODS}/{name}/status"), MERGE, &status).await.ok();
}

/// A budget that its controller has looked at.
async fn budget(server: &Server, name: &str, spec: &Value, status: &Value) {
    let mut object =
        json!({"metadata": {"name": name}, "spec": {"selector": {"matchLabels": {"app": "a"}}}});
    for (field, value) in spec.as_object().into_iter().flatten() {
        object["spec"][field] = value.clone();
    }
    server.post(BUDGETS, &object).await.ok();
    let mut status = status.clone();
    status["observedGeneration"] = 1.into();
    server.patch(&format!("{BUDGETS}/{name}/status"), MERGE, &json!({"status": status})).await.ok();
}

async fn evict(server: &Server, name: &str, options: &Value) -> Answer {
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}, "deleteOptions": options});
    server.post(&format!("{PODS}/{name}/eviction"), &eviction).await
}

/// The message of the cause that kubectl and tests know such a refusal by.
fn cause(answer: &Answer) -> String {
    let status = answer.json();
    let cause = &status["details"]["causes"][0];
    assert_eq!(cause["reason"], "DisruptionBudget", "{status}");
    cause["message"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_budget_lets_as_many_go_as_it_allows() {
    let server = server().await;
    for name in ["a", "b", "c"] {
        pod(&server, name, "Running", "True").await;
    }
    let condition = json!({"type": "DisruptionAllowed", "status": "True", "reason": "SufficientPods", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let status = json!({"disruptionsAllowed": 1, "currentHealthy": 3, "desiredHealthy": 2, "expectedPods": 3,
        "conditions": [condition]});
    budget(&server, "pdb", &json!({"minAvailable": 2}), &status).await;
    // A trial takes nothing.
    assert_eq!(evict(&server, "a", &json!({"dryRun": ["All"]})).await.code, StatusCode::CREATED);
    assert_eq!(evict(&server, "a", &json!({})).await.code, StatusCode::CREATED);
    let left = server.get(&format!("{BUDGETS}/pdb")).await.ok();
    assert_eq!(left["status"]["disruptionsAllowed"], 0);
    assert!(left["status"]["disruptedPods"]["a"].is_string(), "{left}");
    assert_eq!(left["status"]["conditions"][0]["reason"], "InsufficientPods");
    let gone = server.get(&format!("{PODS}/a")).await.ok();
    assert!(gone["metadata"]["deletionTimestamp"].is_string());
    let conditions = gone["status"]["conditions"].as_array().unwrap();
    let target =
        conditions.iter().find(|condition| condition["type"] == "DisruptionTarget").unwrap();
    assert_eq!(target["reason"], "EvictionByEvictionAPI");
    // The next one has to wait, and is not told for how long.
    let refused = evict(&server, "b", &json!({})).await;
    let expected = (
        429,
        "TooManyRequests".to_owned(),
        "Cannot evict pod as it would violate the pod's disruption budget.".to_owned(),
    );
    assert_eq!(refused.refusal(), expected);
    assert!(!refused.headers.contains_key("retry-after"));
    assert_eq!(cause(&refused), "The disruption budget pdb does not allow evicting pods currently");
    assert!(server.get(&format!("{PODS}/b")).await.ok()["metadata"]["deletionTimestamp"].is_null());
    // One that is leaving already may be told so again.
    assert_eq!(
        evict(&server, "a", &json!({"gracePeriodSeconds": 0})).await.code,
        StatusCode::CREATED
    );
    assert_eq!(server.get(&format!("{PODS}/a")).await.code, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn a_pod_that_the_budget_has_lost_with_its_node_is_not_charged() {
    for (case, node, ready, reason, healthy, code) in [
        ("a live node", "n1", "True", "KubeletReady", 2, 429),
        ("a dead node", "n1", "Unknown", "NodeUnreachable", 2, 201),
        ("a dead node, and a budget that is short", "n1", "Unknown", "NodeUnreachable", 1, 429),
        ("a deleted Node", "another", "True", "KubeletReady", 2, 201),
    ] {
        let server = server().await;
        let status = json!({"conditions": [{"type": "Ready", "status": ready, "reason": reason}]});
        let node = json!({"metadata": {"name": node}, "status": status});
        server.post("/api/v1/nodes", &node).await.ok();
        pod(&server, "a", "Running", "True").await;
        let status = json!({"currentHealthy": healthy, "desiredHealthy": 2});
        budget(&server, "pdb", &json!({"minAvailable": 2}), &status).await;
        assert_eq!(evict(&server, "a", &json!({})).await.code.as_u16(), code, "{case}");
    }
}

#[tokio::test]
async fn a_refusal_says_what_the_budget_lacks() {
    let server = server().await;
    pod(&server, "a", "Running", "True").await;
    let failed = json!({"type": "DisruptionAllowed", "status": "False", "reason": "SyncFailed", "message": "why",
        "lastTransitionTime": "2026-01-01T00:00:00Z"});
    for (status, expected) in [
        (
            json!({"currentHealthy": 1, "desiredHealthy": 2}),
            "The disruption budget pdb needs 2 healthy pods and has 1 currently",
        ),
        (
            json!({"conditions": [failed]}),
            "The disruption budget pdb does not allow evicting pods currently because it failed sync: why",
        ),
    ] {
        budget(&server, "pdb", &json!({"minAvailable": 2}), &status).await;
        assert_eq!(cause(&evict(&server, "a", &json!({})).await), expected);
        server.delete(&format!("{BUDGETS}/pdb"), &json!({})).await.ok();
    }
    // Nobody has looked at it since it was changed.
    budget(&server, "pdb", &json!({"minAvailable": 2}), &json!({"disruptionsAllowed": 1})).await;
    server
        .patch(&format!("{BUDGETS}/pdb"), MERGE, &json!({"spec": {"minAvailable": 1}}))
        .await
        .ok();
    let refused = evict(&server, "a", &json!({})).await;
    assert_eq!(
        cause(&refused),
        "The disruption budget pdb is still being processed by the server."
    );
    assert_eq!(refused.headers["retry-after"], "10");
    budget(&server, "other", &json!({"minAvailable": 0}), &json!({"disruptionsAllowed": 1})).await;
    let (code, _, message) = evict(&server, "a", &json!({})).await.refusal();
    let expected = "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
    assert_eq!((code, &*message), (500, expected));
}

#[tokio::test]
async fn pods_that_nobody_counts_on_may_always_go() {
    let server = server().await;
    let evicted = |phase: &'static str, ready: &'static str, spec: Value, status: Value| {
        let server = &server;
        async move {
            pod(server, "a", phase, ready).await;
            budget(server, "pdb", &spec, &status).await;
            let code = evict(server, "a", &json!({"gracePeriodSeconds": 0})).await.code.as_u16();
            server.delete(&format!("{BUDGETS}/pdb"), &json!({})).await.ok();
            server.delete(&format!("{PODS}/a"), &json!({"gracePeriodSeconds": 0})).await;
            code
        }
    };
    let full = || json!({"currentHealthy": 2, "desiredHealthy": 2});
    let short = || json!({"currentHealthy": 1, "desiredHealthy": 2});
    let always = || json!({"unhealthyPodEvictionPolicy": "AlwaysAllow"});
    assert_eq!(evicted("Failed", "False", json!({}), short()).await, 201);
    assert_eq!(evicted("Pending", "False", json!({}), short()).await, 201);
    assert_eq!(evicted("Running", "True", json!({}), full()).await, 429);
    assert_eq!(evicted("Running", "True", always(), full()).await, 429);
    // One that is not ready costs nothing, if the others are enough.
    assert_eq!(evicted("Running", "False", json!({}), full()).await, 201);
    assert_eq!(evicted("Running", "False", json!({}), short()).await, 429);
    assert_eq!(evicted("Running", "False", always(), short()).await, 201);
}

#[tokio::test]
async fn of_many_evictions_at_once_as_many_succeed_as_are_allowed() {
    let server = server().await;
    let names: Vec<String> = (0..30).map(|number| format!("p{number}")).collect();
    for name in &names {
        pod(&server, name, "Running", "True").await;
    }
    budget(
        &server,
        "pdb",
        &json!({"maxUnavailable": 25}),
        &json!({"disruptionsAllowed": 25, "currentHealthy": 30}),
    )
    .await;
    let options = json!({});
    let answers =
        futures::future::join_all(names.iter().map(|name| evict(&server, name, &options))).await;
    let codes = |code: u16| answers.iter().filter(|answer| answer.code.as_u16() == code).count();
    assert_eq!((codes(201), codes(429)), (25, 5));
}
