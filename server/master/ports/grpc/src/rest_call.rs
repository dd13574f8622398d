//! A gRPC call as a request to the Kubernetes API in this process, and its failure as a gRPC
//! status.

use std::time::Instant;

use api_json::Value;
use api_proto::v1;
use axum::Router;
use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::TryStreamExt;
use http::{Extensions, HeaderMap, HeaderValue, Method, header};
use serde::Deserialize;
use tonic::{Code, Status};
use tower::ServiceExt;
use url::form_urlencoded::byte_serialize;

use crate::deadline::deadline;
use crate::failover::repetition;
use crate::status::mark_not_applied;

/// The largest response that is turned into a message. A longer list needs a lower limit.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// The items of a page when the client names no limit, as with kubectl.
const PAGE_ITEMS: u32 = 500;
/// The most JSON in such a page. gRPC clients take 4 MiB, and a message adds a little to each item.
const PAGE_BYTES_MAX: usize = (4 << 20) - (512 << 10);
/// A status message is sent in a header, and clients take 8 KiB of headers.
const MESSAGE_BYTES_MAX: usize = 2048;

/// A REST request that is being built, with the credentials of its gRPC call.
#[derive(Clone)]
pub(super) struct RestCall {
    headers: HeaderMap,
    extensions: Extensions,
    /// The prefix of an object's path: empty, or the route of a past moment.
    root: String,
    query: String,
    body: Bytes,
}

impl RestCall {
    /// Splits a gRPC call into a request with its credentials and deadline, and its message.
    pub(super) fn of<M>(call: tonic::Request<M>) -> (Self, M) {
        let (metadata, mut extensions, message) = call.into_parts();
        let timeout_ms =
            deadline(&metadata).saturating_duration_since(Instant::now()).as_millis().max(1);

        let mut headers = metadata.into_headers();
        for name in [
            header::ACCEPT,
            header::ACCEPT_ENCODING,
            header::CONTENT_LENGTH,
            header::CONTENT_TYPE,
            header::TE,
            header::UPGRADE,
        ] {
            headers.remove(name);
        }
        extensions.remove::<api_rest::LongQuery>();

        let request = Self {
            headers,
            extensions,
            root: String::new(),
            query: format!("timeout={timeout_ms}ms"),
            body: Bytes::new(),
        };
        (request, message)
    }

    /// Another request of the same caller, about the present and without a body.
    pub(super) fn with_same_credentials(&self) -> Self {
        let mut headers = self.headers.clone();
        headers.remove(header::CONTENT_TYPE);
        headers.remove(&api_rest::request_id::HEADER);
        Self {
            headers,
            extensions: self.extensions.clone(),
            root: String::new(),
            query: String::new(),
            body: Bytes::new(),
        }
    }

    /// Adds a query parameter, unless its value is empty.
    pub(super) fn with(mut self, name: &str, value: &str) -> Self {
        if !value.is_empty() {
            self.query.extend(["&", name, "=", &escaped(value)]);
        }
        self
    }

    /// Asks for a past moment, unless that is empty.
    pub(super) fn at(self, moment: &str) -> Result<Self, Status> {
        match moment {
            "" => Ok(self),
            _ if moment.contains('/') => Err(invalid("at must be a time or a revision")),
            _ => Ok(Self { root: format!("/trireme/at/{}", escaped(moment)), ..self }),
        }
    }

    pub(super) fn with_if(self, is_wanted: bool, name: &str, value: &str) -> Self {
        if is_wanted { self.with(name, value) } else { self }
    }

    pub(super) fn with_options(self, options: Option<v1::WriteOptions>) -> Self {
        let v1::WriteOptions { dry_run, field_manager, strict } = options.unwrap_or_default();
        self.with_if(dry_run, "dryRun", "All").with("fieldManager", &field_manager).with_if(
            strict,
            "fieldValidation",
            "Strict",
        )
    }

    pub(super) fn with_body(mut self, media_type: &'static str, body: Bytes) -> Self {
        self.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
        Self { body, ..self }
    }

    pub(super) fn accepting(mut self, media_type: &'static str) -> Self {
        self.headers.insert(header::ACCEPT, HeaderValue::from_static(media_type));
        self
    }

    /// Reads a page of a list. The API cuts it to fit a message and the master's memory. An
    /// aggregated API does not, so without a limit it is asked for fewer and fewer items.
    pub(super) async fn page(
        mut self,
        api: &Router,
        path: &str,
        limit: u32,
    ) -> Result<Bytes, Status> {
        let bytes_max = if limit == 0 { PAGE_BYTES_MAX } else { ANSWER_BYTES_MAX };
        self.extensions.insert(api_rest::PageBytes(bytes_max));

        let mut items = if limit == 0 { PAGE_ITEMS } else { limit };
        loop {
            let response = self
                .clone()
                .with("limit", &items.to_string())
                .send_to(api, Method::GET, path)
                .await?;
            if limit != 0 || items == 1 {
                return read(response).await;
            }
            match read_up_to(response, PAGE_BYTES_MAX).await {
                Ok(page) => return Ok(page),
                Err(_) => items = items.div_ceil(4),
            }
        }
    }

    /// Sends the request. A response that is not a success becomes the error.
    pub(super) async fn send(
        self,
        api: &Router,
        method: Method,
        target: &v1::ObjectRef,
    ) -> Result<Response, Status> {
        repetition::check(&self.headers, &self.extensions, target)?;
        let is_repetition = repetition::is_marked(&self.headers);
        match self.send_to(api, method, &path(target)?).await {
            Err(refusal) if is_repetition => Err(repetition::unless_unrecorded(refusal)),
            answer => answer,
        }
    }

    pub(super) fn into_request(
        self,
        method: Method,
        path: &str,
    ) -> Result<http::Request<Bytes>, Status> {
        let request = http::Request::builder()
            .method(method)
            .uri(format!("{}{path}?{}", self.root, self.query));
        let mut request = request.body(self.body).map_err(|error| invalid(error.to_string()))?;
        *request.headers_mut() = self.headers;
        *request.extensions_mut() = self.extensions;
        Ok(request)
    }

    /// As [`Self::send`], for any path.
    pub(super) async fn send_to(
        self,
        api: &Router,
        method: Method,
        path: &str,
    ) -> Result<Response, Status> {
        let request = self.into_request(method, path)?.map(Body::from);
        let Ok(response) = api.clone().oneshot(request).await;
        let code = response.status();
        if code.is_success() {
            return Ok(response);
        }

        let body = read(response).await?;
        let plain = |_| api_json::json!({"message": String::from_utf8_lossy(&body).trim()});
        Err(failure(code.as_u16().into(), &api_json::from_slice(&body).unwrap_or_else(plain)))
    }
}

/// The gRPC status of a refusal by the API.
pub(super) fn refusal(status: api_rest::Status) -> Status {
    failure(status.code.into(), &status.to_json())
}

/// The refusal of a malformed call.
pub(super) fn invalid(message: impl Into<String>) -> Status {
    refusal(api_rest::Status::bad_request(message))
}

/// The refusal of a call for which there is no memory, as REST words it.
pub(super) fn no_room(cause: api_memory::NoRoom) -> Status {
    refusal(cause.into())
}

/// The whole body of a response.
pub(super) async fn read(response: Response) -> Result<Bytes, Status> {
    read_up_to(response, ANSWER_BYTES_MAX).await
}

/// Chunks are copied and dropped, because the next one may wait for the memory that they hold.
async fn read_up_to(response: Response, bytes_max: usize) -> Result<Bytes, Status> {
    let failed = |why: &dyn std::fmt::Display| {
        Status::resource_exhausted(format!("cannot encode the response: {why}"))
    };
    let mut chunks = response.into_body().into_data_stream();
    let mut whole = Vec::new();
    while let Some(chunk) = chunks.try_next().await.map_err(|error| failed(&error))? {
        if whole.len() + chunk.len() > bytes_max {
            return Err(failed(&"length limit exceeded"));
        }
        whole.extend_from_slice(&chunk);
    }
    // The newline that ends a body in HTTP is no part of the object.
    whole.pop_if(|last| *last == b'\n');
    Ok(whole.into())
}

/// Decodes an answer, or a part of it.
pub(super) fn parse<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, Status> {
    api_json::from_slice(json)
        .map_err(|error| Status::internal(format!("cannot read the API's response: {error}")))
}

/// The gRPC status of a `metav1.Status`.
pub(super) fn failure(http_code: u64, status: &Value) -> Status {
    let reason = status["reason"].as_str().unwrap_or_default();
    let may_be_repeated = status["details"]["retryAfterSeconds"].is_number();
    let code = match http_code {
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::NotFound,
        405 | 501 => Code::Unimplemented,
        409 if reason == "AlreadyExists" => Code::AlreadyExists,
        409 => Code::Aborted,
        410 => Code::OutOfRange,
        429 | 507 => Code::ResourceExhausted,
        400..=499 => Code::InvalidArgument,
        503 => Code::Unavailable,
        504 => Code::DeadlineExceeded,
        _ => Code::Internal,
    };

    let message = status["message"].as_str().unwrap_or_default();
    let mut failure = Status::new(code, &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)]);
    if let Ok(reason) = reason.parse() {
        failure.metadata_mut().insert("trireme-reason", reason);
    }
    if matches!(http_code, 400..=499 | 501 | 507) || may_be_repeated {
        mark_not_applied(failure)
    } else {
        failure
    }
}

/// The REST path of an object, of its subresource, or of a collection.
pub(super) fn path(target: &v1::ObjectRef) -> Result<String, Status> {
    let v1::ObjectRef { api_version, resource, namespace, name, subresource } = target;
    if matches!(subresource.as_str(), "attach" | "exec" | "log" | "portforward" | "proxy")
        || resource == "watch"
    {
        return Err(invalid("target: streaming subresources are not supported"));
    }

    let mut segments = match api_version.split_once('/') {
        Some((group, version)) => vec!["apis", group, version],
        None => vec!["api", api_version],
    };
    if !namespace.is_empty() {
        segments.extend(["namespaces", namespace]);
    }
    segments.push(resource);
    if !subresource.is_empty() {
        segments.extend([name.as_str(), subresource]);
    } else if !name.is_empty() {
        segments.push(name);
    }

    if segments.iter().any(|segment| segment.is_empty() || segment.contains('/')) {
        return Err(invalid(
            "target: api_version, resource and a subresource's name are required, and must not contain '/'",
        ));
    }
    Ok(segments.iter().fold(String::new(), |path, segment| path + "/" + &escaped(segment)))
}

fn escaped(text: &str) -> String {
    byte_serialize(text.as_bytes()).map(|part| if part == "+" { "%20" } else { part }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_names_its_own_path_and_no_other() {
        for (parts, expected) in [
            (["v1", "pods", "", "", ""], Some("/api/v1/pods")),
            (
                ["apps/v1", "deployments", "a", "b", "scale"],
                Some("/apis/apps/v1/namespaces/a/deployments/b/scale"),
            ),
            (["v1", "nodes", "", "a b?c+", ""], Some("/api/v1/nodes/a%20b%3Fc%2B")),
            (["v1", "pods", "a", "b/exec", ""], None),
            (["v1", "pods", "a", "b", "exec"], None),
            (["v1", "pods", "a", "", "status"], None),
            (["", "pods", "", "", ""], None),
        ] {
            let [api_version, resource, namespace, name, subresource] = parts.map(str::to_owned);
            let found =
                path(&v1::ObjectRef { api_version, resource, namespace, name, subresource });
            assert_eq!(found.ok().as_deref(), expected, "{parts:?}");
        }
    }
}
