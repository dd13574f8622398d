//! An HTTPS server on loopback that stands for a webhook or an audit sink.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::{Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tests_e2e::Client;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::{JoinHandle, JoinSet};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use crate::cluster::JSON;
use crate::memory::call::Call;
use crate::memory::wait::until;

pub(super) enum Behavior {
    /// Accepts a request, and neither reads its body nor responds.
    Hang,
    /// Sends a call for each AdmissionReview, and allows the request if the call is served.
    Read(Client, Box<Call>),
}

/// Dropping it closes its connections.
pub(super) struct WebhookServer {
    pub(super) url: String,
    /// Its certificate as PEM in base64.
    pub(super) ca_bundle: String,
    handler: Arc<Handler>,
    task: JoinHandle<()>,
}

struct Handler {
    tls: TlsAcceptor,
    behavior: Behavior,
    was_called: AtomicBool,
    fail_calls: Notify,
}

impl WebhookServer {
    pub(super) async fn start(behavior: Behavior) -> Result<Self> {
        let pair = rcgen::generate_simple_self_signed([Ipv4Addr::LOCALHOST.to_string()])?;
        let key = PrivateKeyDer::Pkcs8(pair.signing_key.serialize_der().into());
        let config = tls_provider::server_builder()
            .with_no_client_auth()
            .with_single_cert(vec![pair.cert.der().clone()], key)?;
        let tls = TlsAcceptor::from(Arc::new(config));
        let handler = Arc::new(Handler {
            tls,
            behavior,
            was_called: AtomicBool::new(false),
            fail_calls: Notify::new(),
        });

        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let url = format!("https://{}/", listener.local_addr()?);
        let task = tokio::spawn(handler.clone().accept(listener));
        Ok(Self { url, ca_bundle: BASE64_STANDARD.encode(pair.cert.pem()), handler, task })
    }

    pub(super) fn was_called(&self) -> bool {
        self.handler.was_called.load(Relaxed)
    }

    pub(super) async fn wait_until_called(&self) -> Result<()> {
        until("the webhook is called", async || Ok(self.was_called().then_some(()))).await
    }

    /// Ends the calls that hang with an error that is not retried.
    pub(super) fn fail_calls(&self) {
        self.handler.fail_calls.notify_waiters();
    }
}

impl Drop for WebhookServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Handler {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        while let Ok((socket, _)) = listener.accept().await {
            connections.spawn(self.clone().serve(socket));
        }
    }

    async fn serve(self: Arc<Self>, socket: TcpStream) -> Result<()> {
        let stream = TokioIo::new(self.tls.accept(socket).await?);
        let service = service_fn(move |request| self.clone().respond(request));
        Ok(http1::Builder::new().serve_connection(stream, service).await?)
    }

    async fn respond(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<String>> {
        self.was_called.store(true, Relaxed);
        let Behavior::Read(client, call) = &self.behavior else {
            self.fail_calls.notified().await;
            request.into_body().collect().await?;
            return Ok(Response::builder().status(StatusCode::BAD_REQUEST).body(String::new())?);
        };

        let review: Value =
            serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
        let read = call.require(client).await;
        let mut response = json!({"uid": review["request"]["uid"], "allowed": read.is_ok()});
        if let Err(error) = read {
            response["status"] = json!({"message": format!("{error:#}")});
        }
        let review = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response});
        Ok(Response::builder().header(header::CONTENT_TYPE, JSON).body(review.to_string())?)
    }
}
