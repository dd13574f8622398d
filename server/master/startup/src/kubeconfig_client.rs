//! A client that only reads, for any Kubernetes that a kubeconfig names: with tokens, credential
//! plugins and proxies.

use std::io::IsTerminal;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use api_http::ProxyRules;
use api_rest::access::Webhook;
use api_rest::outbound::{Dialer, Peer, Tls};
use axum::body::{Body, to_bytes};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode, Uri, header};
use trireme_outbound::{AgentTunnels, NetworkDialer};
use trireme_pki::CertifiedKey;
use trireme_pki::credentials::MasterIdentity;
use trireme_pki::keyring::Keyring;

use crate::webhook_config;

/// The longest answer: a page of 500 objects of the largest size.
const ANSWER_BYTES_MAX: usize = 1 << 30;

/// Sends GET requests to the server of a kubeconfig.
pub struct KubeconfigClient {
    server: Webhook,
    dialer: NetworkDialer,
}

impl KubeconfigClient {
    /// The client of a context, or of the current one. `address` replaces its server. It connects
    /// with its first request.
    ///
    /// # Errors
    /// When the kubeconfig cannot be read, or names no server.
    pub fn open(kubeconfig: &Path, context: Option<&str>, address: Option<&str>) -> Result<Self> {
        let mut server =
            webhook_config::read_context(kubeconfig, context, std::io::stdin().is_terminal())
                .with_context(|| kubeconfig.display().to_string())?;
        if let Some(address) = address {
            server.url = format!("https://{address}");
        }
        if server.proxy.is_none()
            && let Some(url) = ProxyRules::from_environment().proxy_for(&server.url.parse()?)
        {
            server.proxy =
                Some(Arc::new(webhook_config::proxy(&url).context("HTTPS_PROXY or HTTP_PROXY")?));
        }

        // The client presents only the kubeconfig's certificate, so it needs no master's identity.
        let no_identity = MasterIdentity {
            ca_pem: String::new(),
            pair: CertifiedKey { cert_pem: String::new(), key_pem: String::new() },
        };
        let no_tunnels = Arc::new(AgentTunnels::default());
        let dialer = NetworkDialer::new(no_identity, &Keyring::generate()?, None, no_tunnels)?;
        Ok(Self { server, dialer })
    }

    pub fn url(&self) -> &str {
        &self.server.url
    }

    /// The answer to a GET, in JSON.
    pub fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Response<Bytes>>> {
        Box::pin(async move {
            let server = &self.server;
            let url: Uri = server.url.parse()?;
            let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
            let is_tls = url.scheme_str() == Some("https");
            let credentials = server.credentials.credentials().await?;
            let tls = is_tls.then(|| Tls {
                server_name: server.server_name.clone().unwrap_or_else(|| host.clone()),
                trust: server.trust.clone(),
                certificate: credentials.certificate,
            });
            let port = url.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
            let peer = Peer {
                host,
                port,
                node: None,
                is_claimed: false,
                tls,
                proxy: server.proxy.clone(),
            };

            // Rancher and other proxies serve a cluster below a path.
            let mut request = Request::get(format!("{}{path}", url.path().trim_end_matches('/')))
                .header(header::ACCEPT, "application/json")
                .header(header::USER_AGENT, "trireme-import");
            if let Some(authorization) = credentials.authorization {
                request = request.header(header::AUTHORIZATION, authorization.as_bytes());
            }

            let response = self.dialer.send(peer, request.body(Body::empty())?).await?;
            if response.status() == StatusCode::UNAUTHORIZED {
                server.credentials.refused();
            }
            let (head, body) = response.into_parts();
            Ok(Response::from_parts(head, to_bytes(body, ANSWER_BYTES_MAX).await?))
        })
    }
}
