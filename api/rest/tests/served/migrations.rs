//! What a new leader changes of the objects that earlier releases have stored.

use api_json::{Value, json};
use raft_state::store::Store;

use crate::server::Server;

const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";

async fn begin_term(server: &Server) {
    server.member(server.store.clone(), |_| {}).await;
}

#[tokio::test]
async fn the_installers_secret_is_deleted_and_a_users_stays() {
    let location = r#"{"settings": {}, "variables": {"AWS_SECRET_ACCESS_KEY": "key"}}"#;
    for (data, code) in [
        (json!({"location": location}), 404),
        (json!({"location": location, "mine": "a"}), 200),
        (json!({"location": "s3://mine"}), 200),
        (json!({"key": "a"}), 200),
    ] {
        let server = Server::new().await;
        let secret = json!({"metadata": {"name": "trireme-backups"}, "stringData": data});
        server.post(SECRETS, &secret).await.ok();
        begin_term(&server).await;
        assert_eq!(server.get(&format!("{SECRETS}/trireme-backups")).await.code, code, "{data}");
    }
}

#[tokio::test]
async fn quotas_lose_their_pending_charges_once() {
    let server = Server::new().await;
    let annotations = json!({"trireme.io/pending-charges": "1", "mine": "a"});
    let quota: Value = json!({"metadata": {"name": "q", "annotations": annotations}});
    server.post(QUOTAS, &quota).await.ok();

    begin_term(&server).await;
    let migrated = server.get(&format!("{QUOTAS}/q")).await.ok();
    assert_eq!(migrated["metadata"]["annotations"], json!({"mine": "a"}));

    let revision = server.store.snapshot().revision();
    begin_term(&server).await;
    assert_eq!(server.store.snapshot().revision(), revision);
}
