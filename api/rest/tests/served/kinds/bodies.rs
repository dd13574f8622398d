//! The bodies of bindings, evictions, token requests and reviews, which are checked and not stored.

use api_json::{Value, json};

use crate::server::Server;

const NAMESPACE: &str = "/api/v1/namespaces/default";
const REVIEWS: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";

#[tokio::test]
async fn bodies_are_checked_as_objects_are() {
    let server = Server::new().await;
    server
        .post(&format!("{NAMESPACE}/serviceaccounts"), &json!({"metadata": {"name": "a"}}))
        .await
        .ok();
    let spec = json!({"serviceAccountName": "a", "containers": [{"name": "c", "image": "i"}]});
    server
        .post(&format!("{NAMESPACE}/pods"), &json!({"metadata": {"name": "a"}, "spec": spec}))
        .await
        .ok();
    let (binding, eviction, token) =
        ("pods/a/binding", "pods/a/eviction", "serviceaccounts/a/token");
    let send = async |path: &str, query: &str, mut body: Value| {
        body["metadata"]["name"] = "a".into();
        server.post(&format!("{NAMESPACE}/{path}?dryRun=All{query}"), &body).await
    };
    let unsafe_deletion = json!({"ignoreStoreReadErrorWithClusterBreakingPotential": true});
    for (path, body, field) in [
        (binding, json!({"target": {"kind": "Pod", "name": "n"}}), "target.kind"),
        (binding, json!({"target": {"name": "a:b"}}), "target.name"),
        (
            eviction,
            json!({"deleteOptions": unsafe_deletion}),
            "deleteOptions.ignoreStoreReadErrorWithClusterBreakingPotential",
        ),
        (token, json!({"spec": {"attestations": {"a": ["b"]}}}), "spec.attestations"),
    ] {
        assert_eq!(send(path, "", body).await.json()["details"]["causes"][0]["field"], field);
    }
    for (path, mut body) in
        [(binding, json!({"target": {"name": "n"}})), (eviction, json!({})), (token, json!({}))]
    {
        body["stray"] = 1.into();
        assert_eq!(
            send(path, "", body.clone()).await.headers["warning"],
            r#"299 - "unknown field \"stray\"""#
        );
        assert_eq!(send(path, "&fieldValidation=Strict", body.clone()).await.code, 400, "{path}");
        body["metadata"]["namespace"] = "other".into();
        assert_eq!(send(path, "", body).await.code, 400, "{path}");
    }
}

#[tokio::test]
async fn a_review_names_the_selectors_that_it_ignores() {
    let server = Server::new().await;
    let terms = json!([{"key": "a", "operator": "In", "values": ["b"]}, {"key": "c", "operator": "Exists"}]);
    for (name, selector, how) in [
        ("fieldSelector", json!({"rawSelector": "a=b"}), None),
        ("fieldSelector", json!({"rawSelector": "a"}), Some("ignored")),
        ("fieldSelector", json!({"requirements": terms}), Some("partially ignored")),
        ("labelSelector", json!({"requirements": terms}), None),
        ("labelSelector", json!({"rawSelector": "a in"}), Some("ignored")),
    ] {
        let mut review = json!({"spec": {"resourceAttributes": {"verb": "list"}}});
        review["spec"]["resourceAttributes"][name] = selector;
        let expected =
            how.map(|how| format!("spec.resourceAttributes.{name} {how} due to parse error"));
        assert_eq!(
            server.post(REVIEWS, &review).await.ok()["status"]["evaluationError"].as_str(),
            expected.as_deref()
        );
    }
}
