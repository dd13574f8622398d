//! Who may read the past of Secrets, and who may grant that.

use std::sync::Arc;

use api_json::{Value, json};
use api_rest::access::{AbacPolicy, Authorizer, Authorizers};
use axum::body::Body;
use http::{Method, Request};

use super::{HISTORY, RBAC, server};
use crate::server::{Answer, Server};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
/// `swordfish` in base64.
const PASSWORD: &str = "c3dvcmRmaXNo";

fn rule(resources: &[&str], verbs: &[&str]) -> Value {
    json!({"apiGroups": ["*"], "resources": resources, "verbs": verbs})
}

fn binding(user: &str, role: &str) -> Value {
    json!({
        "metadata": {"name": format!("{user}-{role}")}, "roleRef": {"kind": "ClusterRole", "name": role},
        "subjects": [{"kind": "User", "name": user}],
    })
}

fn bindings(is_cluster_wide: bool) -> String {
    let scope = if is_cluster_wide { "cluster" } else { "namespaces/default/" };
    format!("{RBAC}/{scope}rolebindings")
}

impl Server {
    /// Creates and deletes a Secret, and returns the revision at which it existed.
    async fn deleted_secret(&self) -> String {
        let secret = json!({"metadata": {"name": "a"}, "data": {"password": PASSWORD}});
        let created = self.post(SECRETS, &secret).await.ok();
        self.delete(&format!("{SECRETS}/a"), &json!({})).await.ok();
        created["metadata"]["resourceVersion"].as_str().unwrap().to_owned()
    }

    async fn give(&self, user: &str, rule: &Value, is_cluster_wide: bool) {
        let role = json!({"metadata": {"name": user}, "rules": [rule]});
        self.post(&format!("{RBAC}/clusterroles"), &role).await.ok();
        self.post(&bindings(is_cluster_wide), &binding(user, user)).await.ok();
    }

    async fn post_by(&self, user: &str, path: &str, object: &Value) -> Answer {
        let request = Request::post(path).header("content-type", "application/json");
        let request = request.extension(api_rest::Identity::new(user, Vec::new()));
        self.call(request.body(Body::from(object.to_string())).unwrap()).await
    }

    async fn shows_password(&self, user: &str, path: &str) -> bool {
        let answer = self.as_user(Some(user), Method::GET, path).await;
        String::from_utf8_lossy(&answer.body).contains(PASSWORD)
    }
}

#[tokio::test]
async fn the_wildcard_verb_shows_past_secrets_only_to_a_cluster_admin() {
    let server = server().await;
    let at = server.deleted_secret().await;
    let paths = [
        format!("{HISTORY}?objects=true"),
        format!("{HISTORY}?objects=true&namespace=default"),
        format!("{HISTORY}?objects=true&namespace=default&resource=secrets"),
        format!("{HISTORY}?objects=true&namespace=default&group=core&resource=secrets&name=a"),
        format!("/trireme/at/{at}{SECRETS}"),
        format!("/trireme/at/{at}{SECRETS}/a"),
    ];
    for (user, rule, is_cluster_wide, expected) in [
        ("of-secrets", rule(&["secrets"], &["*"]), false, false),
        ("of-all-secrets", rule(&["secrets"], &["*"]), true, false),
        ("owner", rule(&["*"], &["*"]), false, false),
        ("of-status", rule(&["*/status"], &["*", "history"]), true, false),
        ("named", rule(&["secrets"], &["*", "history"]), false, true),
        ("named-for-all", rule(&["*"], &["get", "list", "history"]), false, true),
        ("administrator", rule(&["*"], &["*"]), true, true),
    ] {
        server.give(user, &rule, is_cluster_wide).await;
        for path in &paths {
            assert_eq!(server.shows_password(user, path).await, expected, "{user}: {path}");
        }
        let status = format!("/trireme/at/{at}{SECRETS}/a/status");
        assert!(!server.shows_password(user, &status).await, "{user}");

        let wanted = json!({"verb": "history", "resource": "secrets", "namespace": "default"});
        let review = json!({"spec": {"user": user, "resourceAttributes": wanted}});
        let reviews = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
        assert_eq!(
            server.post(reviews, &review).await.ok()["status"]["allowed"],
            expected,
            "{user}"
        );
    }

    let (code, _, message) = server.as_user(Some("owner"), Method::GET, &paths[2]).await.refusal();
    assert!(code == 403 && message.ends_with("a rule must name this verb"), "{message}");
    let maps = format!("{HISTORY}?namespace=default&resource=configmaps");
    server.as_user(Some("owner"), Method::GET, &maps).await.ok();
}

#[tokio::test]
async fn past_secrets_are_granted_only_by_a_user_who_may_read_them() {
    let server = server().await;
    let reader = json!({"metadata": {"name": "past"}, "rules": [rule(&["*"], &["history"])]});
    server.post(&format!("{RBAC}/clusterroles"), &reader).await.ok();
    let roles = format!("{RBAC}/namespaces/default/roles");
    for (user, held, is_cluster_wide, expected) in [
        // This one has `escalate` and `bind` by its wildcard.
        ("owner", rule(&["*"], &["*"]), false, 403),
        ("named", rule(&["*"], &["*", "history"]), false, 201),
        ("administrator", rule(&["*"], &["*"]), true, 201),
    ] {
        server.give(user, &held, is_cluster_wide).await;
        let mut one = rule(&["secrets"], &["history"]);
        one["resourceNames"] = json!(["a"]);
        for (name, granted, code) in [
            ("secrets", rule(&["secrets"], &["get", "history"]), expected),
            ("one", one, expected),
            ("all", rule(&["*"], &["history"]), expected),
            ("maps", rule(&["configmaps"], &["history"]), 201),
            ("wildcard", rule(&["secrets"], &["*"]), 201),
        ] {
            let role = json!({"metadata": {"name": format!("{user}-{name}")}, "rules": [granted]});
            assert_eq!(server.post_by(user, &roles, &role).await.code, code, "{user}: {name}");
        }
        let bound = server.post_by(user, &bindings(false), &binding(user, "past")).await;
        assert_eq!(bound.code, expected, "{user}");
    }

    // Without `escalate`, the wildcard on Secrets does not cover the verb.
    server.give("editor", &rule(&["secrets"], &["*"]), false).await;
    server.post(&bindings(false), &binding("editor", "admin")).await.ok();
    let role = json!({"metadata": {"name": "r"}, "rules": [rule(&["secrets"], &["history"])]});
    let (code, _, message) = server.post_by("editor", &roles, &role).await.refusal();
    assert!(code == 403 && message.ends_with(r#"Verbs:["history"]}"#), "{message}");
}

#[tokio::test]
async fn an_abac_line_shows_past_secrets_only_if_it_allows_everything() {
    let line = |user, namespace| {
        let spec = json!({"user": user, "namespace": namespace, "resource": "*", "apiGroup": "*"});
        json!({"apiVersion": "abac.authorization.kubernetes.io/v1beta1", "kind": "Policy", "spec": spec})
    };
    let policy: AbacPolicy =
        format!("{}\n{}", line("owner", "default"), line("root", "*")).parse().unwrap();
    let chain = Authorizers::new(vec![Authorizer::Abac(Arc::new(policy))]);
    let server = Server::new().await.keeping(|config| config.access.authorizers = chain).await;
    let path = format!("/trireme/at/{}{SECRETS}/a", server.deleted_secret().await);
    assert!(!server.shows_password("owner", &path).await);
    assert!(server.shows_password("root", &path).await);
}
