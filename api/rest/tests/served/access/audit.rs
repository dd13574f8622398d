//! The audit log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api_json::{Value, json};
use api_rest::access::{Audit, AuditLog};
use parking_lot::Mutex;

use super::{DEFAULT, server};

pub const POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- {level: None, nonResourceURLs: ['*']}
- {level: Metadata, resources: [{resources: [secrets]}]}
- {level: RequestResponse}";

#[derive(Default)]
pub struct Events(pub Mutex<Vec<Value>>);

impl AuditLog for Events {
    fn record(&self, line: &str) -> std::io::Result<()> {
        self.0.lock().push(api_json::from_str(line)?);
        Ok(())
    }
}

#[tokio::test]
async fn events_hold_what_the_policy_asks_for() {
    let events = Arc::<Events>::default();
    let audit = Audit {
        policy: Arc::new(POLICY.parse().unwrap()),
        log: Some(events.clone()),
        webhook: None,
    };
    let server = server(|access| access.audit = Some(audit)).await;
    let object = json!({"metadata": {"name": "a"}, "data": {"k": "aHVzaA=="}});
    server.get("/apis").await.ok();
    server.post(&format!("{DEFAULT}/secrets"), &object).await.ok();
    let created = server.post(&format!("{DEFAULT}/configmaps"), &object).await;
    assert_eq!(
        [server.code("jane", DEFAULT).await, server.code("john", DEFAULT).await],
        [403, 401]
    );
    drop(server.watch("/api/v1/pods?watch").await);
    server.get("/trireme/v1/history?resource=secrets&namespace=default&name=a").await;

    let [secret, map, forbidden, unknown, started, ended, past] =
        events.0.lock().clone().try_into().unwrap();
    let reference = json!({"resource": "secrets", "namespace": "default", "name": "a", "subresource": "history"});
    assert_eq!((&past["objectRef"], &past["level"]), (&reference, &json!("Metadata")));
    assert!(
        secret["objectRef"]["name"] == "a" && !secret.to_string().contains("aHVzaA"),
        "{secret}"
    );
    assert_eq!((&map["requestObject"], &map["responseObject"]), (&object, &created.ok()));
    assert_eq!(map["auditID"], created.headers["audit-id"].to_str().unwrap());
    assert_eq!(forbidden["user"]["username"], "jane");
    assert_eq!(forbidden["annotations"]["authorization.k8s.io/decision"], "forbid");
    assert_eq!(unknown["responseStatus"]["code"], 401);
    assert_eq!([&started["stage"], &ended["stage"]], ["ResponseStarted", "ResponseComplete"]);
}

#[tokio::test]
async fn a_failed_login_to_grpc_is_recorded() {
    let events = Arc::<Events>::default();
    let policy = "{apiVersion: audit.k8s.io/v1, kind: Policy, omitStages: [RequestReceived], rules: [{level: Metadata}]}";
    let audit = Audit {
        policy: Arc::new(policy.parse().unwrap()),
        log: Some(events.clone()),
        webhook: None,
    };
    let server = server(|access| access.audit = Some(audit)).await;
    let call =
        http::Request::post("/trireme.v1.Objects/Get").header("authorization", "Bearer wrong");
    let deadline = Instant::now() + Duration::from_secs(60);
    server.api.read_authenticated(call.body("".into()).unwrap(), 0, deadline).await.err().unwrap();

    let [event] = events.0.lock().clone().try_into().unwrap();
    assert_eq!(event["requestURI"], "/trireme.v1.Objects/Get");
    assert_eq!(event["responseStatus"]["code"], 401);
}
