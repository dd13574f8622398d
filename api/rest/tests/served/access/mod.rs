//! Access control: authentication, authorization, audit and flow control.

mod addresses;
mod admission_settings;
pub mod audit;
mod authentication;
mod authorizers;
mod claim_status;
mod first_attempts;
mod flow_control;
mod impersonation;
mod node;
mod oidc;
mod rbac;
mod secrets;
mod tenants;
mod tokens;
mod watch_tokens;
mod webhooks;

use std::sync::Arc;

use api_json::{Value, json};
use api_rest::access::{AccessOptions, ConfigError, ConfigFiles, Webhook, WebhookUsers};
use api_rest::outbound::Credentials;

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
        let answer = self
            .post_as(token, "/apis/authentication.k8s.io/v1/selfsubjectreviews", &json!({}))
            .await;
        assert!(matches!(answer.code.as_u16(), 201 | 401), "{:?}", answer.body);
        answer.json()["status"]["userInfo"].clone()
    }

    /// Gives jane a rule in the namespace `default`, by a binding `granted`.
    async fn grant(&self, rule: Value) {
        self.post(
            &format!("{RBAC}/clusterroles"),
            &json!({"metadata": {"name": "granted"}, "rules": [rule]}),
        )
        .await
        .ok();
        self.post(&bindings(), &binding("granted", "granted")).await.ok();
    }
}

fn webhook() -> Webhook {
    Webhook::new("https://webhook.test")
}

/// The files beside a configuration: `/name` is the kubeconfig of `https://name`, whose one user
/// has the token `name`.
struct Files;

impl ConfigFiles for Files {
    fn read(&self, path: &str) -> std::io::Result<Vec<u8>> {
        let limits = "apiVersion: eventratelimit.admission.k8s.io/v1alpha1\nkind: Configuration\nlimits:\n- type: Namespace\n  qps: 1";
        match path.strip_prefix("burst-") {
            Some(burst) => Ok(format!("{limits}\n  burst: {burst}").into_bytes()),
            None => Err(std::io::Error::other("no such file")),
        }
    }

    fn webhook(&self, kubeconfig: &str) -> Result<Webhook, ConfigError> {
        Ok(Webhook::new(&format!("https:/{kubeconfig}")))
    }

    fn users(&self, kubeconfig: &str) -> Result<WebhookUsers, ConfigError> {
        let user = Credentials {
            authorization: Some(format!("Bearer {}", &kubeconfig[1..])),
            ..Credentials::NONE
        };
        let mut users = WebhookUsers::default();
        users.by_name.insert("*.test".to_owned(), Arc::new(user));
        Ok(users)
    }
}
