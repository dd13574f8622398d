//! Access control: authentication, authorization, audit and flow control.

mod audit;
mod authentication;
mod flow_control;
mod node;
mod oidc;
mod rbac;
mod secrets;
mod webhooks;

use api_json::{Value, json};
use api_rest::access::AccessOptions;

use crate::server::{Answer, Server};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const DEFAULT: &str = "/api/v1/namespaces/default";

/// A server that knows the tokens `jane` and `n1`.
async fn server(change: impl FnOnce(&mut AccessOptions)) -> Server {
    let static_tokens = "jane,jane,7,\"dev,ops\"\nn1,system:node:n1,,system:nodes".parse().unwrap();
    let mut access = AccessOptions { static_tokens, ..AccessOptions::default() };
    change(&mut access);
    let first = Server::new().await;
    first.member(first.store.clone(), |config| config.access = access).await
}

fn binding(name: &str, cluster_role: &str) -> Value {
    json!({
        "metadata": {"name": name}, "roleRef": {"kind": "ClusterRole", "name": cluster_role},
        "subjects": [{"kind": "Group", "name": "dev"}],
    })
}

fn bindings() -> String {
    format!("{RBAC}/namespaces/default/rolebindings")
}

impl Server {
    /// The status of a GET.
    async fn code(&self, token: &str, path: &str) -> u16 {
        self.as_bearer(token, http::Method::GET, path, &Value::Null).await.code.as_u16()
    }

    async fn post_as(&self, token: &str, path: &str, object: &Value) -> Answer {
        self.as_bearer(token, http::Method::POST, path, object).await
    }

    /// The user of a token; null when it is refused.
    async fn whoami(&self, token: &str) -> Value {
        let answer = self.post_as(token, "/apis/authentication.k8s.io/v1/selfsubjectreviews", &json!({})).await;
        assert!(matches!(answer.code.as_u16(), 201 | 401), "{:?}", answer.body);
        answer.json()["status"]["userInfo"].clone()
    }

    /// Gives jane a rule in the namespace `default`, by a binding `granted`.
    async fn grant(&self, rule: Value) {
        self.post(&format!("{RBAC}/clusterroles"), &json!({"metadata": {"name": "granted"}, "rules": [rule]}))
            .await
            .ok();
        self.post(&bindings(), &binding("granted", "granted")).await.ok();
    }
}

fn webhook() -> api_rest::access::Webhook {
    use api_rest::outbound::{ClientCertificate, Trust};
    let (url, certificate) = ("https://webhook.test".to_owned(), ClientCertificate::None);
    api_rest::access::Webhook { url, trust: Trust::System, server_name: None, certificate, authorization: None }
}
