//! A tenant's writes through a member whose snapshot is old. The clock stands still, so that its
//! last confirmation stays recent.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use api_json::{Value, json};
use api_rest::Config;
use api_rest::access::Audit;
use futures::poll;
use http::Method;
use raft_state::store::Store;
use tests_solo::FollowerStore;

use super::audit::{Events, POLICY};
use super::{DEFAULT, RBAC};
use crate::server::Server;

const WEBHOOKS: &str = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";

/// The account `robot` may edit the default namespace. Its token is bound to the pod `holder`.
struct Scene {
    leader: Server,
    store: Arc<FollowerStore>,
    follower: Server,
    token: String,
}

fn pod(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"serviceAccountName": "robot", "containers": [{"name": "c", "image": "i"}]}})
}

fn webhook(resource: &str) -> Value {
    json!({"metadata": {"name": resource}, "webhooks": [{
        "name": "hook.example.com", "clientConfig": {"url": "https://hook.invalid"}, "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "rules": [{"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resource]}],
    }]})
}

fn binding() -> Value {
    json!({
        "metadata": {"name": "robot"}, "roleRef": {"kind": "ClusterRole", "name": "system:aggregate-to-edit"},
        "subjects": [{"kind": "ServiceAccount", "name": "robot"}],
    })
}

impl Scene {
    async fn new(change: impl FnOnce(&mut Config)) -> Self {
        let leader = Server::new().await;
        leader
            .post(&format!("{DEFAULT}/serviceaccounts"), &json!({"metadata": {"name": "robot"}}))
            .await
            .ok();
        leader.post(&format!("{RBAC}/namespaces/default/rolebindings"), &binding()).await.ok();
        leader.post(&format!("{DEFAULT}/pods"), &pod("holder")).await.ok();
        let spec = json!({"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "holder"}}});
        let issued =
            leader.post(&format!("{DEFAULT}/serviceaccounts/robot/token"), &spec).await.ok();
        let store = FollowerStore::of(leader.store.clone());
        let follower = leader.member(store.clone(), change).await;
        let scene = Self {
            leader,
            store,
            follower,
            token: issued["status"]["token"].as_str().unwrap().to_owned(),
        };
        assert_eq!(scene.create("first").await, (201, 1), "nothing is confirmed yet");
        scene
    }

    /// The code, and how often the quorum was asked.
    async fn create(&self, name: &str) -> (u16, usize) {
        self.post("pods", &pod(name)).await
    }

    async fn post(&self, path: &str, object: &Value) -> (u16, usize) {
        self.store.linearizable_reads.store(0, SeqCst);
        let answer = self
            .follower
            .as_bearer(&self.token, Method::POST, &format!("{DEFAULT}/{path}"), object)
            .await;
        (answer.code.as_u16(), self.store.linearizable_reads.load(SeqCst))
    }

    /// As [`Self::post`], for any method and a whole path.
    async fn write(
        &self,
        method: &str,
        media_type: &str,
        path: &str,
        body: &Value,
    ) -> (u16, usize) {
        self.store.linearizable_reads.store(0, SeqCst);
        let request = http::Request::builder()
            .method(method)
            .uri(format!("{path}?fieldManager=robot"))
            .header("authorization", format!("Bearer {}", self.token))
            .header("content-type", format!("application/{media_type}"));
        let answer = self.follower.call(request.body(body.to_string().into()).unwrap()).await;
        (answer.code.as_u16(), self.store.linearizable_reads.load(SeqCst))
    }

    async fn exists(&self, name: &str) -> bool {
        self.leader.get(&format!("{DEFAULT}/pods/{name}")).await.code == 200
    }
}

#[tokio::test(start_paused = true)]
async fn a_creation_asks_no_quorum_while_policies_stay_the_same() {
    let scene = Scene::new(|_| {}).await;
    scene.leader.post(WEBHOOKS, &webhook("secrets")).await.ok();
    scene.store.lag_at(scene.leader.store.snapshot());
    scene.leader.post(&format!("{DEFAULT}/pods"), &pod("other")).await.ok();
    assert_eq!(scene.create("a").await, (201, 0));
    assert_eq!(scene.create("a").await, (409, 0));
    let service = json!({"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}});
    assert_eq!(scene.post("services", &service).await, (201, 1), "it allocates an address");
    assert_eq!(scene.post("pods?dryRun=All", &pod("b")).await, (201, 1), "it has no command");
    assert_eq!(scene.create("b").await, (201, 0));
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(scene.create("c").await, (201, 1), "the member may have been cut off");
}

#[tokio::test(start_paused = true)]
async fn what_was_acknowledged_before_a_creation_holds_for_it() {
    let (bindings, none) = (format!("{RBAC}/namespaces/default/rolebindings"), json!({}));
    let hard = json!({"hard": {"pods": "1"}});
    let quota = json!({"metadata": {"name": "q"}, "spec": hard, "status": hard});
    let limits = json!({"metadata": {"name": "l"}, "spec": {"limits": [{"type": "Pod", "min": {"cpu": "1"}}]}});
    let restricted = json!({"metadata": {"name": "default", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    let role = json!({"metadata": {"name": "system:aggregate-to-edit"}});
    let at = |path: &str| format!("{DEFAULT}/{path}");
    for (changes, code) in [
        (vec![("DELETE", format!("{bindings}/robot"), &none)], 403),
        (vec![("PUT", format!("{RBAC}/clusterroles/system:aggregate-to-edit"), &role)], 403),
        (vec![("DELETE", at("serviceaccounts/robot"), &none)], 401),
        (vec![("DELETE", at("pods/holder"), &none)], 401),
        (
            vec![
                ("POST", at("resourcequotas"), &quota),
                ("PUT", at("resourcequotas/q/status"), &quota),
            ],
            403,
        ),
        (vec![("POST", at("limitranges"), &limits)], 403),
        (vec![("PUT", DEFAULT.to_owned(), &restricted)], 403),
        (vec![("POST", WEBHOOKS.to_owned(), &webhook("pods"))], 500),
        (vec![("POST", at("serviceaccounts"), &json!({"metadata": {"name": "unrelated"}}))], 201),
    ] {
        let scene = Scene::new(|_| {}).await;
        scene.store.lag_at(scene.leader.store.snapshot());
        for (method, path, object) in &changes {
            let headers = [("content-type", "application/json")];
            scene
                .leader
                .send(method.parse().unwrap(), path, &headers, object.to_string())
                .await
                .ok();
        }
        assert_eq!(
            (scene.create("a").await.0, scene.exists("a").await),
            (code, code == 201),
            "{changes:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_user_who_still_has_the_right_learns_why_an_object_is_refused() {
    for (ended, code) in [("rolebindings", 403), ("serviceaccounts", 401)] {
        let scene = Scene::new(|_| {}).await;
        scene.store.lag_at(scene.leader.store.snapshot());
        let group = if ended == "rolebindings" { RBAC } else { "/api/v1" };
        scene
            .leader
            .delete(&format!("{group}/namespaces/default/{ended}/robot"), &json!({}))
            .await
            .ok();
        assert_eq!(scene.create("No name").await.0, code, "{ended}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_webhook_is_called_in_a_first_attempt() {
    let scene = Scene::new(|_| {}).await;
    let mut ignored = webhook("pods");
    ignored["webhooks"][0]["failurePolicy"] = "Ignore".into();
    scene.leader.post(WEBHOOKS, &ignored).await.ok();
    assert_eq!(scene.create("a").await, (201, 1));
}

#[tokio::test(start_paused = true)]
async fn a_right_that_ends_before_the_commit_ends_the_creation() {
    let scene = Scene::new(|_| {}).await;
    let gate = scene.store.gate.lock().await;
    let mut creation = Box::pin(scene.create("a"));
    assert!(poll!(&mut creation).is_pending());
    scene
        .leader
        .delete(&format!("{RBAC}/namespaces/default/rolebindings/robot"), &json!({}))
        .await
        .ok();
    drop(gate);
    assert_eq!((creation.await.0, scene.exists("a").await), (403, false));
}

#[tokio::test(start_paused = true)]
async fn an_attempt_in_vain_is_followed_by_a_pause() {
    let scene = Scene::new(|_| {}).await;
    assert_eq!(scene.create("No name").await.0, 422);
    assert_eq!(scene.create("a").await, (201, 1));
    assert_eq!(scene.post("configmaps", &json!({"metadata": {"name": "a"}})).await, (201, 0));
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!([scene.create("b").await, scene.create("c").await], [(201, 1), (201, 0)]);
}

/// Changes of the pod `first`: method, media type, subresource, body, code, and how often the
/// quorum is asked.
fn changes() -> [(&'static str, &'static str, &'static str, Value, u16, usize); 7] {
    let labelled = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "first", "labels": {"a": "b"}}});
    let mut reported = pod("first");
    reported["status"] = json!({"message": "hello"});
    [
        ("PATCH", "merge-patch+json", "", labelled.clone(), 200, 0),
        ("PATCH", "apply-patch+yaml", "", labelled, 200, 0),
        ("PUT", "json", "/status", reported, 200, 0),
        ("DELETE", "json", "", json!({}), 200, 0),
        ("DELETE", "json", "", json!({"dryRun": ["All"]}), 200, 1),
        ("PATCH", "merge-patch+json", "", json!({}), 200, 1),
        ("PATCH", "merge-patch+json", "", json!({"metadata": {"resourceVersion": "1"}}), 409, 1),
    ]
}

/// A scene in which the account may do anything in its namespace.
async fn scene_with_all_rights() -> Scene {
    let scene = Scene::new(|_| {}).await;
    let rules = json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]);
    let role = json!({"metadata": {"name": "system:aggregate-to-edit"}, "rules": rules});
    scene.leader.put(&format!("{RBAC}/clusterroles/system:aggregate-to-edit"), &role).await.ok();
    scene
}

#[tokio::test(start_paused = true)]
async fn a_change_asks_the_quorum_only_if_it_writes_nothing() {
    for (method, media_type, subresource, body, code, reads) in changes() {
        let scene = scene_with_all_rights().await;
        let path = format!("{DEFAULT}/pods/first{subresource}");
        assert_eq!(
            scene.write(method, media_type, &path, &body).await,
            (code, reads),
            "{method} {body}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_revoked_right_neither_changes_nor_shows_an_object() {
    for (method, media_type, subresource, body, ..) in changes() {
        let scene = scene_with_all_rights().await;
        scene.store.lag_at(scene.leader.store.snapshot());
        scene
            .leader
            .delete(&format!("{RBAC}/namespaces/default/rolebindings/robot"), &json!({}))
            .await
            .ok();
        let revision = scene.leader.store.snapshot().revision();
        let path = format!("{DEFAULT}/pods/first{subresource}");
        assert_eq!(scene.write(method, media_type, &path, &body).await.0, 403, "{method} {body}");
        assert_eq!(scene.leader.store.snapshot().revision(), revision, "{method} {body}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_patch_of_an_outdated_object_is_applied_to_the_current_one() {
    let scene = Scene::new(|_| {}).await;
    let path = format!("{DEFAULT}/configmaps/a");
    scene.post("configmaps", &json!({"metadata": {"name": "a"}})).await;
    scene.store.lag_at(scene.leader.store.snapshot());
    scene.leader.put(&path, &json!({"metadata": {"name": "a"}, "data": {"one": "1"}})).await.ok();
    assert_eq!(
        scene.write("PATCH", "merge-patch+json", &path, &json!({"data": {"two": "2"}})).await,
        (200, 0)
    );
    assert_eq!(scene.leader.get(&path).await.ok()["data"], json!({"one": "1", "two": "2"}));
}

#[tokio::test(start_paused = true)]
async fn a_request_has_one_audit_event_even_when_it_restarts() {
    let events = Arc::<Events>::default();
    let audit = Audit {
        policy: Arc::new(POLICY.parse().unwrap()),
        log: Some(events.clone()),
        webhook: None,
    };
    let scene = Scene::new(|config| config.access.audit = Some(audit)).await;
    events.0.lock().clear();
    assert_eq!(scene.create("a").await, (201, 0));
    scene.store.lag_at(scene.leader.store.snapshot());
    scene
        .leader
        .delete(&format!("{RBAC}/namespaces/default/rolebindings/robot"), &json!({}))
        .await
        .ok();
    assert_eq!(scene.create("b").await.0, 403);

    let outcome = |event: &Value| {
        json!([
            event["responseStatus"]["code"],
            event["annotations"]["authorization.k8s.io/decision"]
        ])
    };
    let outcomes: Vec<Value> = events.0.lock().iter().map(outcome).collect();
    assert_eq!(outcomes, [json!([201, "allow"]), json!([403, "forbid"])]);
}

#[tokio::test(start_paused = true)]
async fn a_custom_object_asks_no_quorum_until_its_definition_changes() {
    const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";
    const MERGE: &str = "application/merge-patch+json";
    let versions = |maximum: u32| {
        let schema = json!({"type": "object", "properties": {"size": {"type": "integer", "maximum": maximum}}});
        json!([{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}])
    };
    let scene = scene_with_all_rights().await;
    let names = json!({"plural": "widgets", "kind": "Widget"});
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": names, "versions": versions(9)});
    let crd = scene
        .leader
        .post(CRDS, &json!({"metadata": {"name": "widgets.example.com"}, "spec": spec}))
        .await
        .ok();
    let definition = format!("{CRDS}/widgets.example.com");
    let status = json!({"acceptedNames": crd["spec"]["names"], "conditions": [{"type": "Established", "status": "True"}]});
    scene
        .leader
        .patch(&format!("{definition}/status"), MERGE, &json!({"status": status}))
        .await
        .ok();

    let widget =
        json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"}});
    assert_eq!(scene.write("POST", "json", WIDGETS, &widget).await, (201, 0));
    let path = format!("{WIDGETS}/a");
    assert_eq!(
        scene.write("PATCH", "merge-patch+json", &path, &json!({"size": 5})).await,
        (200, 0)
    );
    scene.store.lag_at(scene.leader.store.snapshot());
    scene.leader.patch(&definition, MERGE, &json!({"spec": {"versions": versions(5)}})).await.ok();
    assert_eq!(scene.write("PATCH", "merge-patch+json", &path, &json!({"size": 6})).await.0, 422);
    assert_eq!(scene.leader.get(&path).await.ok()["size"], 5);
}
