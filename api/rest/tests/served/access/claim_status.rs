//! Who may write which part of a ResourceClaim's status.

use api_json::{Value, json};
use http::Method;

use super::{RBAC, binding};
use crate::server::Server;

const CLAIMS: &str = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims";
const DRIVER: &str = "system:serviceaccount:default:driver";

/// Gives the group `dev` a verb on a subresource of claims, in all namespaces.
async fn allow(server: &Server, verb: &str, subresource: &str, names: &[&str]) {
    let (name, resource) =
        (format!("{verb}-{subresource}"), format!("resourceclaims/{subresource}"));
    let rule = json!({"apiGroups": ["resource.k8s.io"], "resources": [resource], "verbs": [verb], "resourceNames": names});
    server
        .post(
            &format!("{RBAC}/clusterroles"),
            &json!({"metadata": {"name": name}, "rules": [rule]}),
        )
        .await
        .ok();
    server.post(&format!("{RBAC}/clusterrolebindings"), &binding(&name, &name)).await.ok();
}

/// Patches the status as a ServiceAccount whose token is bound to a node. Returns the message of a
/// refusal.
async fn write(server: &Server, node: &str, status: &Value) -> String {
    let headers = [
        ("content-type", "application/merge-patch+json"),
        ("Impersonate-User", DRIVER),
        ("Impersonate-Group", "dev"),
        ("Impersonate-Extra-authentication.kubernetes.io%2Fnode-name", node),
    ];
    let answer = server
        .send(
            Method::PATCH,
            &format!("{CLAIMS}/c/status"),
            &headers,
            json!({"status": status}).to_string(),
        )
        .await;
    assert!(matches!(answer.code.as_u16(), 200 | 422), "{:?}", answer.body);
    answer.json()["message"].as_str().unwrap_or_default().to_owned()
}

#[tokio::test]
async fn allocations_and_device_reports_need_their_own_rights() {
    let server = Server::new().await;
    let requests = json!([{"name": "r", "exactly": {"deviceClassName": "gpu", "count": 2}}]);
    server
        .post(
            CLAIMS,
            &json!({"metadata": {"name": "c"}, "spec": {"devices": {"requests": requests}}}),
        )
        .await
        .ok();
    let results = ["a.io", "b.io"]
        .map(|driver| json!({"request": "r", "driver": driver, "pool": "p", "device": "d"}));
    let terms =
        json!([{"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}]);
    let allocation = json!({"allocation": {"devices": {"results": results}, "nodeSelector": {"nodeSelectorTerms": terms}}});
    let report =
        |driver: &str| json!({"devices": [{"driver": driver, "pool": "p", "device": "d"}]});

    allow(&server, "patch", "status", &[]).await;
    assert!(
        write(&server, "n1", &allocation)
            .await
            .contains(r#"cannot update resource "resourceclaims/binding""#)
    );
    allow(&server, "patch", "binding", &[]).await;
    assert_eq!(write(&server, "n1", &allocation).await, "");

    allow(&server, "associated-node:patch", "driver", &["a.io"]).await;
    assert!(write(&server, "n2", &report("a.io")).await.contains("cannot arbitrary-node:update"));
    assert!(write(&server, "n1", &report("b.io")).await.contains("cannot associated-node:update"));
    assert_eq!(write(&server, "n1", &report("a.io")).await, "");

    allow(&server, "arbitrary-node:patch", "driver", &["b.io"]).await;
    assert!(
        write(&server, "n2", &report("b.io")).await.contains(r#""a.io" is forbidden"#),
        "it removes a.io's report"
    );
    assert_eq!(write(&server, "n1", &report("b.io")).await, "");
}

#[tokio::test]
async fn admin_access_needs_a_label_and_is_named_with_other_faults() {
    let server = Server::new().await;
    let faults = async |count: i64| {
        let requests = json!([{"name": "r", "exactly": {"deviceClassName": "gpu", "count": count, "adminAccess": true}}]);
        let claim = json!({"metadata": {"name": "c"}, "spec": {"devices": {"requests": requests}}});
        let answer = server.post(&format!("{CLAIMS}?dryRun=All"), &claim).await.json();
        let causes = answer["details"]["causes"].as_array().cloned().unwrap_or_default();
        causes.iter().map(|cause| cause["field"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let (access, count) =
        ("spec.devices.requests[0].adminAccess", "spec.devices.requests[0].exactly.count");
    assert_eq!(faults(1).await, [access]);
    assert_eq!(faults(-1).await, [access, count]);
    let label = json!({"metadata": {"labels": {"resource.kubernetes.io/admin-access": "true"}}});
    let headers = [("content-type", "application/merge-patch+json")];
    server
        .send(Method::PATCH, "/api/v1/namespaces/default", &headers, label.to_string())
        .await
        .ok();
    assert_eq!(faults(1).await, [""; 0]);
}
