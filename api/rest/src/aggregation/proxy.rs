//! Requests to a remote API, on behalf of a user.

use std::time::{Duration, Instant};

use api_json::Value;
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::header::{ACCEPT, LOCATION};
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::remote::{RemoteApi, for_path};
use super::resource_metrics;
use crate::loopback::Caller;
use crate::outbound::{DialError, forward};
use crate::request::query::query_of;
use crate::{Api, Identity, Status, StatusReason};

/// What is escaped in the key of an extra attribute, which becomes part of a header's name.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

impl RemoteApi {
    /// Passes on a client's request.
    pub(crate) async fn proxy(
        &self,
        api: &Api,
        identity: &Identity,
        request: Request,
    ) -> Result<Response, Status> {
        self.require_available()?;
        let target = forward::target(request.uri().path(), query_of(&request));
        if self.is_builtin_metrics() {
            return match *request.method() {
                http::Method::GET => {
                    Ok(axum::Json(resource_metrics::get(api, &target).await?).into_response())
                }
                _ => Err(Status::method_not_allowed()),
            };
        }

        let mut request = forward::request(request, &target)?;
        add_user_headers(request.headers_mut(), identity).map_err(Status::internal)?;
        let endpoint = self.endpoint.as_ref().map_err(Status::internal)?;
        let response = forward::response(api, endpoint.send(api, request))
            .await
            .map_err(forward::unreachable)?;

        // The client would follow a redirect with its credentials.
        if response.status().is_redirection() && response.headers().contains_key(LOCATION) {
            return Err(Status::new(
                502,
                StatusReason::Unknown,
                "the backend attempted to redirect this request, which is not permitted",
            ));
        }
        Ok(response)
    }

    /// Gets JSON as the aggregator itself.
    pub(crate) async fn get(
        &self,
        api: &Api,
        path: &str,
        timeout: Duration,
    ) -> Result<Bytes, DialError> {
        let aggregator = Identity::new("system:kube-aggregator", vec!["system:masters".to_owned()]);
        self.get_as(api, &aggregator, path, timeout).await
    }

    async fn get_as(
        &self,
        api: &Api,
        identity: &Identity,
        path: &str,
        timeout: Duration,
    ) -> Result<Bytes, DialError> {
        if self.is_builtin_metrics() {
            let answer = Box::pin(resource_metrics::get(api, path)).await;
            return answer
                .map(|json| json.to_string().into())
                .map_err(|_| DialError::Status(http::StatusCode::NOT_FOUND));
        }
        let request = Request::get(path).header(ACCEPT, "application/json").body(Body::empty())?;
        self.fetch_as(api, identity, request, timeout).await
    }

    pub(super) async fn fetch_as(
        &self,
        api: &Api,
        identity: &Identity,
        mut request: Request,
        timeout: Duration,
    ) -> Result<Bytes, DialError> {
        add_user_headers(request.headers_mut(), identity)?;
        self.endpoint.as_ref().map_err(DialError::clone)?.fetch(api, request, timeout).await
    }

    /// The error has no `Retry-After`: with it, clients would repeat every discovery ten times.
    pub(super) fn require_available(&self) -> Result<(), Status> {
        let message = "the server is currently unable to handle the request";
        if self.is_available() {
            Ok(())
        } else {
            Err(Status::new(503, StatusReason::ServiceUnavailable, message))
        }
    }
}

fn add_user_headers(headers: &mut HeaderMap, identity: &Identity) -> Result<(), http::Error> {
    let mut add = |name: &str, value: &str| -> Result<(), http::Error> {
        let name = HeaderName::try_from(format!("x-remote-{name}"))?;
        headers.try_append(name, HeaderValue::from_bytes(value.as_bytes())?)?;
        Ok(())
    };

    add("user", &identity.user)?;
    if !identity.uid.is_empty() {
        add("uid", &identity.uid)?;
    }
    for group in identity.all_groups() {
        add("group", group)?;
    }
    for (key, value) in &identity.extra {
        add(&format!("extra-{}", utf8_percent_encode(key, ESCAPED)), value)?;
    }
    Ok(())
}

impl Api {
    /// Whether another server has this API, such as `metrics.k8s.io/v1beta1`.
    pub fn is_aggregated(&self, api_version: &str) -> bool {
        for_path(self, &format!("/apis/{api_version}")).is_some()
    }

    /// Gets a path of an aggregated API, with its query, for a controller.
    ///
    /// # Errors
    /// When no such API is registered or available, or it does not answer with JSON in time.
    pub async fn get_aggregated(&self, caller: &Caller, path: &str) -> Result<Value, Status> {
        let remote = for_path(self, path).ok_or_else(Status::no_such_path)?;
        remote.require_available()?;
        let timeout = caller.deadline.saturating_duration_since(Instant::now());
        let body = remote
            .get_as(self, &caller.identity, path, timeout)
            .await
            .map_err(forward::unreachable)?;
        api_json::from_slice(&body).map_err(Status::internal)
    }
}
