//! Authorization and audit of a transaction's writes and conditions.

use std::sync::Arc;

use api_json::{Value, json};
use api_rest::Identity;
use api_rest::access::Audit;
use api_rest::transaction::{Expectation, Transaction};
use http::Method;

use super::{JSON, MAPS, SECRETS, condition, create, named, of, write};
use crate::access::audit::{Events, POLICY};
use crate::server::Server;

#[tokio::test]
async fn each_write_and_condition_needs_its_own_right() {
    let server = Server::new().await;
    let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
    let rule =
        json!({"apiGroups": [""], "resources": ["configmaps"], "verbs": ["create", "patch"]});
    let role = json!({"metadata": {"name": "a"}, "rules": [rule]});
    let binding = json!({
        "metadata": {"name": "a"}, "roleRef": {"kind": "Role", "name": "a"},
        "subjects": [{"kind": "User", "name": "jane"}],
    });
    server.post(&format!("{rbac}/roles"), &role).await.ok();
    server.post(&format!("{rbac}/rolebindings"), &binding).await.ok();
    let as_jane =
        |writes| server.transact_as(Identity::new("jane", Vec::new()), Some("id"), writes);

    let before = server.revision();
    let with_secret = of(vec![create(MAPS, "a"), create(SECRETS, "a")]);
    as_jane(with_secret).await.assert_fails(Some(1), 403, r#"cannot create resource "secrets""#);
    let conditions = vec![condition(&format!("{MAPS}/a"), Expectation::Absent)];
    let with_condition = Transaction { conditions, ..of(vec![create(MAPS, "a")]) };
    as_jane(with_condition).await.assert_fails(None, 403, r#"cannot get resource "configmaps""#);
    assert_eq!(server.revision(), before);
    as_jane(of(vec![create(MAPS, "a")])).await.results();
}

#[tokio::test]
async fn each_write_is_audited_with_the_outcome_of_the_whole() {
    let events = Arc::<Events>::default();
    let policy = Arc::new(POLICY.parse().unwrap());
    let audit = Audit { policy, log: Some(events.clone()), webhook: None };
    let first = Server::new().await;
    let server =
        first.member(first.store.clone(), |config| config.access.audit = Some(audit)).await;
    let secret = json!({"metadata": {"name": "s"}, "data": {"k": "aHVzaA=="}});

    let writes = of(vec![create(MAPS, "a"), write(Method::POST, SECRETS, JSON, &secret)]);
    let results = server.transact(writes).await.results();
    let failing = of(vec![create(MAPS, "b"), create(MAPS, "a")]);
    server.transact(failing).await.assert_fails(Some(1), 409, "already exists");

    let mut events = events.0.lock().clone();
    events.sort_by_key(|event| event["responseStatus"]["code"].as_u64());
    let summary = |event: &Value| {
        let status = &event["responseStatus"];
        json!([event["objectRef"]["name"], status["code"], status["message"]])
    };
    let mut summaries = Vec::from_iter(events.iter().map(summary));
    summaries[..2].sort_by_key(Value::to_string);
    assert_eq!(
        summaries,
        [
            json!(["a", 201, null]),
            json!(["s", 201, null]),
            json!(["b", 409, "the transaction was not applied: write 1 has failed"]),
            json!(["a", 409, "configmaps \"a\" already exists"]),
        ]
    );

    let map = events.iter().find(|event| event["responseObject"] == results[0]).unwrap();
    assert_eq!(map["requestObject"], named("a"));
    assert!(events.iter().all(|event| !event.to_string().contains("aHVzaA")));
    let ids = Vec::from_iter(events.iter().map(|it| &it["annotations"]["trireme.io/transaction"]));
    assert!(ids[0].is_string() && ids[0] == ids[1] && ids[1] != ids[2] && ids[2] == ids[3]);
}
