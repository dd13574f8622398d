//! A call of any of the three APIs, and the rules for its response. Responses are counted, not
//! decoded, which keeps clients cheap.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use axum::body::Bytes;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::BodyExt;
use tests_e2e::Client;
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::wait::HANG_LIMIT;
use crate::cluster::JSON;

pub(super) const GRPC: &str = "application/grpc";
pub(super) const MERGE_PATCH: &str = "application/merge-patch+json";
/// A client keeps this much of a response: more than the largest object. A stalling client stops
/// reading here.
const KEPT_BYTES: usize = 2 << 20;
/// How long a stalling client or a watcher stays, so that the calls of all clients overlap.
const HOLD_TIME: Duration = Duration::from_secs(1);
/// The pause of a slow client after each frame of 16 KiB. It reads 400 kB a second, which is no
/// stall.
const FRAME_PAUSE: Duration = Duration::from_millis(40);
/// The paths of etcd's JSON gateway begin with this.
pub(super) const GATEWAY: &str = "/v3/";

#[derive(Clone)]
pub(super) struct Call {
    /// The name in reports.
    pub(super) verb: String,
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) content_type: &'static str,
    pub(super) accept: &'static str,
    pub(super) body: Bytes,
    pub(super) reading: Reading,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    Whole,
    /// The client stops reading a long response, and then hangs up.
    Stalling,
    /// The response has no end, so the client hangs up.
    Watching,
    /// The client has a slow link. A master near its limit may disconnect it.
    Slow,
}

/// The acceptable outcomes of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Served,
    /// The store is at its budget.
    Full,
    /// The master has no room for the request at the moment.
    Throttled,
    /// A timeout, an election or a restart.
    Unavailable,
    Conflict,
    /// Refused for its content.
    Rejected,
}

/// The finding that a response did not arrive whole, and how.
#[derive(Debug)]
pub(super) struct Incomplete(&'static str);

impl std::fmt::Display for Incomplete {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "the response {}", self.0)
    }
}

pub(super) struct Response {
    pub(super) outcome: Outcome,
    /// The beginning of the body, or the message of a gRPC status.
    pub(super) body: Vec<u8>,
}

impl Response {
    pub(super) fn empty(outcome: Outcome) -> Self {
        Self { outcome, body: Vec::new() }
    }

    pub(super) fn check_served(&self) -> Result<()> {
        ensure!(
            self.outcome == Outcome::Served,
            "{:?}: {:.400}",
            self.outcome,
            self.text().trim_end()
        );
        Ok(())
    }

    pub(super) fn text(&self) -> std::borrow::Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }
}

impl Call {
    pub(super) fn rest(
        verb: &str,
        method: Method,
        path: impl Into<String>,
        body: impl Into<Bytes>,
    ) -> Self {
        let content_type = if method == Method::PATCH { MERGE_PATCH } else { JSON };
        let verb = format!("REST {verb}");
        Self {
            verb,
            method,
            path: path.into(),
            content_type,
            accept: JSON,
            body: body.into(),
            reading: Reading::Whole,
        }
    }

    pub(super) fn get(verb: &str, path: impl Into<String>) -> Self {
        Self::rest(verb, Method::GET, path, "")
    }

    pub(super) fn is_for_etcd(&self) -> bool {
        self.path.starts_with(GATEWAY)
            || (self.content_type == GRPC && !self.path.starts_with("/trireme."))
    }

    pub(super) fn is_for_tenants(&self) -> bool {
        (self.content_type != GRPC && !self.is_for_etcd())
            || self.path.starts_with("/trireme.v1.Objects/")
    }

    /// An error is a finding.
    pub(super) async fn send(&self, client: Client) -> Result<Response> {
        let exchange = self.exchange(client);
        match self.reading {
            Reading::Watching => {
                timeout(HOLD_TIME, exchange).await.unwrap_or(Ok(Response::empty(Outcome::Served)))
            }
            Reading::Slow => exchange.await,
            Reading::Whole | Reading::Stalling => {
                timeout(HANG_LIMIT, exchange).await.context(Incomplete("hangs"))?
            }
        }
    }

    /// Sends the call of a healthy client once. Any refusal is an error.
    pub(super) async fn require(&self, client: &Client) -> Result<()> {
        let response = Box::pin(self.send(client.clone())).await;
        response.and_then(|response| response.check_served()).with_context(|| self.verb.clone())
    }

    async fn exchange(&self, client: Client) -> Result<Response> {
        let client = client.accepting(self.accept);
        let response = match client
            .open(self.method.clone(), &self.path, self.content_type, self.body.clone())
            .await
        {
            Ok(response) => response,
            Err(error) => {
                return Ok(Response {
                    outcome: Outcome::Unavailable,
                    body: format!("{error:#}").into(),
                });
            }
        };

        let (mut head, mut frames) = response.into_parts();
        let mut body = Vec::new();
        while let Some(frame) = frames.frame().await {
            if frame.is_err() && matches!(self.reading, Reading::Watching | Reading::Slow) {
                return Ok(Response::empty(Outcome::Unavailable));
            }
            match frame.context(Incomplete("broke off while its client was reading"))?.into_data() {
                Ok(data) if body.len() < KEPT_BYTES => body.extend_from_slice(&data),
                Ok(_) if self.reading == Reading::Stalling => {
                    sleep(HOLD_TIME).await;
                    return Ok(Response::empty(Outcome::Served));
                }
                Ok(_) if self.reading == Reading::Slow => sleep(FRAME_PAUSE).await,
                Ok(_) => {}
                Err(frame) => head.headers.extend(frame.into_trailers().unwrap_or_default()),
            }
        }
        if self.content_type == GRPC {
            self.judge_grpc(&head.headers, body)
        } else if self.is_for_etcd() && head.status == StatusCode::TOO_MANY_REQUESTS {
            // etcd's gateway sends no Retry-After.
            Ok(Response { outcome: Outcome::Throttled, body })
        } else {
            judge_rest(head.status, &head.headers, body)
        }
    }

    fn judge_grpc(&self, metadata: &HeaderMap, body: Vec<u8>) -> Result<Response> {
        let field = |name| metadata.get(name).and_then(|value| value.to_str().ok());
        let code = field("grpc-status").context("the response has no gRPC status")?;
        let message = field("grpc-message").unwrap_or_default().replace("%20", " ");
        let outcome = match Code::from_bytes(code.as_bytes()) {
            Code::Ok => return Ok(Response { outcome: Outcome::Served, body }),
            code if message.is_empty() => bail!("{code:?} without a message"),
            code @ (Code::Internal | Code::DataLoss) => bail!("{code:?}: {message}"),
            Code::ResourceExhausted if !body.is_empty() && self.reading != Reading::Watching => {
                bail!("refused after the response had begun: {message}")
            }
            // The protocols tell a full store from a busy master only by the message.
            Code::ResourceExhausted
                if message.contains("space exceeded") || message.contains("refuses writes") =>
            {
                Outcome::Full
            }
            Code::ResourceExhausted => Outcome::Throttled,
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => Outcome::Unavailable,
            Code::AlreadyExists | Code::Aborted => Outcome::Conflict,
            _ => Outcome::Rejected,
        };
        Ok(Response { outcome, body: message.into_bytes() })
    }
}

fn judge_rest(status: StatusCode, headers: &HeaderMap, body: Vec<u8>) -> Result<Response> {
    if status.is_success() {
        return Ok(Response { outcome: Outcome::Served, body });
    }
    let message = String::from_utf8_lossy(&body);
    ensure!(!message.is_empty(), "{status} without a message");
    let outcome = match status.as_u16() {
        429 if !headers.contains_key(http::header::RETRY_AFTER) => {
            bail!("{status} without Retry-After: {message:.300}")
        }
        429 => Outcome::Throttled,
        507 => Outcome::Full,
        503 | 504 => Outcome::Unavailable,
        409 => Outcome::Conflict,
        400..500 => Outcome::Rejected,
        // As in kube-apiserver, when Services have used up their addresses or ports.
        500 if message.contains("range is full") => Outcome::Rejected,
        _ => bail!("{status}: {message:.300}"),
    };
    Ok(Response { outcome, body })
}
