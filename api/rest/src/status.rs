//! `metav1.Status`: all errors of the API.

use api_json::{Map, Value, json};
use api_kinds::{Cause, Causes, Kind};
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use raft_state::Refusal;
use raft_state::store::{Interruption, ProposeError, ReadError, Rejection, WatchError};

/// The cause of a refusal in a namespace that is being deleted, by which clients know it.
const NAMESPACE_TERMINATING: &str = "NamespaceTerminating";

/// An error of the API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// HTTP status.
    pub code: u16,
    /// The category by which clients tell errors apart.
    pub reason: StatusReason,
    /// The text for people. Some clients match on it too.
    pub message: String,
    details: Box<Map>,
    /// The `continue` token of a list that may go on at the newest revision.
    next: Option<String>,
    /// Set when the manager must not simply repeat the write.
    pub write: Option<WriteFailure>,
    warnings: RefusalWarnings,
}

/// The warnings of admission that go with a refusal: an extension of the response, until the router
/// writes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RefusalWarnings(pub(crate) Box<[String]>);

/// `metav1.StatusReason`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusReason {
    /// None is sent, as for errors that kube-apiserver does not know.
    Unknown,
    /// 400
    BadRequest,
    /// 401
    Unauthorized,
    /// 403
    Forbidden,
    /// 404
    NotFound,
    /// 405
    MethodNotAllowed,
    /// 406
    NotAcceptable,
    /// 409: the name is taken.
    AlreadyExists,
    /// 409: the object has changed, or is another one.
    Conflict,
    /// 410: the revision is compacted.
    Expired,
    /// 413
    RequestEntityTooLarge,
    /// 415
    UnsupportedMediaType,
    /// 422
    Invalid,
    /// 429
    TooManyRequests,
    /// 500
    InternalError,
    /// 501. Kubernetes has no such reason.
    NotImplemented,
    /// 503
    ServiceUnavailable,
    /// 504
    Timeout,
    /// 507. Kubernetes has no such reason.
    InsufficientStorage,
}

impl StatusReason {
    /// The name that clients get.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "",
            Self::BadRequest => "BadRequest",
            Self::Unauthorized => "Unauthorized",
            Self::Forbidden => "Forbidden",
            Self::NotFound => "NotFound",
            Self::MethodNotAllowed => "MethodNotAllowed",
            Self::NotAcceptable => "NotAcceptable",
            Self::AlreadyExists => "AlreadyExists",
            Self::Conflict => "Conflict",
            Self::Expired => "Expired",
            Self::RequestEntityTooLarge => "RequestEntityTooLarge",
            Self::UnsupportedMediaType => "UnsupportedMediaType",
            Self::Invalid => "Invalid",
            Self::TooManyRequests => "TooManyRequests",
            Self::InternalError => "InternalError",
            Self::NotImplemented => "NotImplemented",
            Self::ServiceUnavailable => "ServiceUnavailable",
            Self::Timeout => "Timeout",
            Self::InsufficientStorage => "InsufficientStorage",
        }
    }
}

/// Why the manager must not simply repeat a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteFailure {
    /// The write may have been applied, or may still be.
    OutcomeUnknown,
    /// A newer manager's epoch is in force.
    StaleEpoch,
}

impl Status {
    pub(crate) fn new(code: u16, reason: StatusReason, message: impl Into<String>) -> Self {
        Self {
            code,
            reason,
            message: message.into(),
            details: Box::default(),
            next: None,
            write: None,
            warnings: RefusalWarnings::default(),
        }
    }

    /// A webhook's Status with another message. It always has an error code, whatever the webhook
    /// says.
    pub(crate) fn from_webhook(status: &api_types::meta::Status, message: String) -> Self {
        use StatusReason::{
            AlreadyExists, BadRequest, Conflict, Forbidden, InternalError, Invalid, NotFound,
            Unauthorized,
        };
        let known = [
            AlreadyExists,
            BadRequest,
            Conflict,
            Forbidden,
            InternalError,
            Invalid,
            NotFound,
            Unauthorized,
        ];
        let reason = known
            .into_iter()
            .find(|reason| status.reason() == reason.as_str())
            .unwrap_or(StatusReason::Unknown);
        let code = status.code().unwrap_or_default().clamp(400, 599) as u16;
        let details = api_types::View::json(status.details()).as_object().cloned();
        Self { details: details.unwrap_or_default().into(), ..Self::new(code, reason, message) }
    }

    /// Puts warnings before those that it has.
    pub(crate) fn with_warnings(self, mut warnings: Vec<String>) -> Self {
        warnings.extend(self.warnings.0);
        Self { warnings: RefusalWarnings(warnings.into()), ..self }
    }

    fn of_write(self, write: WriteFailure) -> Self {
        Self { write: Some(write), ..self }
    }

    fn of(self, kind: &Kind, name: &str) -> Self {
        self.about(kind.group, kind.plural, name)
    }

    /// Names the object in the details.
    pub(crate) fn about(mut self, group: &str, plural: &str, name: &str) -> Self {
        if !name.is_empty() {
            self.details.insert("name".to_owned(), name.into());
        }
        if !group.is_empty() {
            self.details.insert("group".to_owned(), group.into());
        }
        self.details.insert("kind".to_owned(), plural.into());
        self
    }

    /// Adds a cause to the details.
    pub(crate) fn cause(mut self, reason: &str, message: &str, field: &str) -> Self {
        let mut cause = json!({"reason": reason, "message": message});
        if !field.is_empty() {
            cause["field"] = field.into();
        }
        match self.details.get_mut("causes").and_then(Value::as_array_mut) {
            Some(causes) => causes.push(cause),
            None => drop(self.details.insert("causes".to_owned(), json!([cause]))),
        }
        self
    }

    fn retry_after(mut self, seconds: u32) -> Self {
        self.details.insert("retryAfterSeconds".to_owned(), seconds.into());
        self
    }

    /// 404 for an object.
    pub fn not_found(kind: &Kind, name: &str) -> Self {
        Self::new(404, StatusReason::NotFound, format!("{} {name:?} not found", resource(kind)))
            .of(kind, name)
    }

    /// 404 for a path.
    pub fn no_such_path() -> Self {
        Self::new(404, StatusReason::NotFound, "the server could not find the requested resource")
    }

    /// For a path outside of all groups that are served.
    pub(crate) fn no_such_page() -> Self {
        Self::new(404, StatusReason::NotFound, "404 page not found")
    }

    pub fn method_not_allowed() -> Self {
        Self::new(
            405,
            StatusReason::MethodNotAllowed,
            "the server does not allow this method on the requested resource",
        )
    }

    /// 409: the name is taken.
    pub fn already_exists(kind: &Kind, name: &str) -> Self {
        Self::new(
            409,
            StatusReason::AlreadyExists,
            format!("{} {name:?} already exists", resource(kind)),
        )
        .of(kind, name)
    }

    /// 409: every name that was generated is taken.
    pub(crate) fn no_unique_name(kind: &Kind, name: &str) -> Self {
        let mut status = Self::already_exists(kind, name);
        status
            .message
            .push_str(", the server was not able to generate a unique name for the object");
        status.retry_after(1)
    }

    /// 409: the object has changed, or is another one.
    pub fn conflict(kind: &Kind, name: &str, why: &str) -> Self {
        let message =
            format!("Operation cannot be fulfilled on {} {name:?}: {why}", resource(kind));
        Self::new(409, StatusReason::Conflict, message).of(kind, name)
    }

    /// 409 of a subresource: `pods/binding`.
    pub fn conflict_of(resource: &str, name: &str, why: &str) -> Self {
        let message = format!("Operation cannot be fulfilled on {resource} {name:?}: {why}");
        let mut status = Self::new(409, StatusReason::Conflict, message);
        status.details.insert("name".to_owned(), name.into());
        status.details.insert("kind".to_owned(), resource.into());
        status
    }

    /// 409: a delete's precondition does not hold. Kubernetes names the kind here, not the
    /// resource.
    pub fn precondition(kind: &Kind, name: &str, why: &str) -> Self {
        let dotted = with_group(kind.kind, kind.group);
        let message = format!("Operation cannot be fulfilled on {dotted} {name:?}: {why}");
        Self::new(409, StatusReason::Conflict, message).about(kind.group, kind.kind, name)
    }

    /// 409 with Kubernetes' text for an object that has changed.
    pub fn modified(kind: &Kind, name: &str) -> Self {
        let why = "the object has been modified; please apply your changes to the latest version and try again";
        Self::conflict(kind, name, why)
    }

    /// 409 of server-side apply.
    pub fn apply_conflicts(conflicts: &[api_schema::apply::Conflict], message: String) -> Self {
        let mut status = Self::new(409, StatusReason::Conflict, message);
        for conflict in conflicts {
            status = status.cause("FieldManagerConflict", &conflict.message(), &conflict.field);
        }
        status
    }

    /// 422 with all findings of validation.
    pub fn invalid(kind: &Kind, name: &str, causes: &Causes) -> Self {
        let dotted = with_group(kind.kind, kind.group);
        let message = format!("{dotted} {name:?} is invalid: {}", listed(causes));
        Self::new(422, StatusReason::Invalid, message)
            .about(kind.group, kind.kind, name)
            .causes(causes)
    }

    /// 422 for an object of a virtual kind.
    pub fn invalid_virtual(group: &str, kind: &str, name: &str, causes: &Causes) -> Self {
        let dotted = with_group(kind, group);
        let message = format!("{dotted} {name:?} is invalid: {}", listed(causes));
        let mut status = Self::new(422, StatusReason::Invalid, message);
        for (field, value) in [("name", name), ("group", group), ("kind", kind)] {
            if !value.is_empty() {
                status.details.insert(field.to_owned(), value.into());
            }
        }
        status.causes(causes)
    }

    fn causes(self, causes: &[Cause]) -> Self {
        causes.iter().fold(self, |status, cause| {
            status.cause(cause.reason.as_str(), &cause.message, &cause.field)
        })
    }

    /// 422 for invalid options: `ListOptions`, `PatchOptions` …
    pub fn invalid_options(kind: &str, causes: &[Cause]) -> Self {
        let mut status = Self::new(
            422,
            StatusReason::Invalid,
            format!("{kind}.meta.k8s.io \"\" is invalid: {}", listed(causes)),
        );
        status.details.insert("group".to_owned(), "meta.k8s.io".into());
        status.details.insert("kind".to_owned(), kind.into());
        status.causes(causes)
    }

    /// 422 for a patch that cannot be applied.
    pub fn unprocessable(message: impl Into<String>) -> Self {
        Self::new(422, StatusReason::Invalid, message)
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(400, StatusReason::BadRequest, message)
    }

    pub fn unauthorized() -> Self {
        Self::new(401, StatusReason::Unauthorized, "Unauthorized")
    }

    /// 403 for an object.
    pub fn forbidden(kind: &Kind, name: &str, why: &str) -> Self {
        Self::new(
            403,
            StatusReason::Forbidden,
            format!("{} {name:?} is forbidden: {why}", resource(kind)),
        )
        .of(kind, name)
    }

    /// 403 in Kubernetes' words for a request that its user may not make.
    pub fn not_authorized(message: String) -> Self {
        Self::new(403, StatusReason::Forbidden, message)
    }

    /// 403 because the namespace is being deleted.
    pub fn namespace_terminating(kind: &Kind, name: &str, namespace: &str) -> Self {
        let why = format!(
            "unable to create new content in namespace {namespace} because it is being terminated"
        );
        let message = format!("namespace {namespace} is being terminated");
        Self::forbidden(kind, name, &why).cause(
            NAMESPACE_TERMINATING,
            &message,
            "metadata.namespace",
        )
    }

    /// Whether it was refused because the namespace is being deleted.
    pub fn is_namespace_terminating(&self) -> bool {
        let mut causes = self.details.get("causes").and_then(Value::as_array).into_iter().flatten();
        causes.any(|cause| cause["reason"] == NAMESPACE_TERMINATING)
    }

    pub fn not_acceptable() -> Self {
        Self::new(
            406,
            StatusReason::NotAcceptable,
            "only the following media types are accepted: application/json, application/yaml, application/vnd.kubernetes.protobuf",
        )
    }

    /// 406 for the form of a list for one object, or the reverse. Kubernetes names its Go type
    /// here.
    pub(crate) fn no_such_form(asked: &str, found: &str, kind: &Kind, suffix: &str) -> Self {
        let package =
            kind.group.split('.').next().filter(|group| !group.is_empty()).unwrap_or("core");
        let message = format!(
            "you requested {asked}, but the requested object is {found} (*{package}.{}{suffix})",
            kind.kind
        );
        Self::new(406, StatusReason::NotAcceptable, message)
    }

    /// 410 for a compacted revision.
    pub fn expired(message: impl Into<String>) -> Self {
        Self::new(410, StatusReason::Expired, message)
    }

    /// 410 for an expired `continue` token, with another that goes on at the newest revision.
    pub fn token_expired(next: String) -> Self {
        let message = "The provided continue parameter is too old to display a consistent list result. You can start a new list without the continue parameter, or use the continue token in this response to retrieve the remainder of the results. Continuing with the provided token results in an inconsistent list - objects that were created, modified, or deleted between the time the first chunk was returned and now may show up in the list.";
        Self { next: Some(next), ..Self::expired(message) }
    }

    pub fn too_large(limit: usize) -> Self {
        Self::new(
            413,
            StatusReason::RequestEntityTooLarge,
            format!("Request entity too large: limit is {limit}"),
        )
    }

    pub fn unsupported_media_type(accepted: &[&str]) -> Self {
        let message = format!(
            "the body of the request was in an unknown format - accepted media types include: {}",
            accepted.join(", ")
        );
        Self::new(415, StatusReason::UnsupportedMediaType, message)
    }

    /// 500 without a reason: what kube-apiserver answers when an error is no Status.
    pub(crate) fn unknown(message: impl Into<String>) -> Self {
        Self::new(500, StatusReason::Unknown, message)
    }

    /// 429. Clients repeat the request by themselves when there is a `Retry-After`.
    pub(crate) fn too_many_requests(message: &str, again_after_s: Option<u32>) -> Self {
        let status = Self::new(429, StatusReason::TooManyRequests, message);
        match again_after_s {
            Some(seconds) => status.retry_after(seconds),
            None => status,
        }
    }

    pub fn internal(message: impl std::fmt::Display) -> Self {
        Self::new(500, StatusReason::InternalError, format!("Internal error occurred: {message}"))
    }

    /// 501 for what this node or build cannot do.
    pub fn not_implemented(message: impl Into<String>) -> Self {
        Self::new(501, StatusReason::NotImplemented, message)
    }

    /// 503 with `Retry-After`: only where nothing was changed.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(503, StatusReason::ServiceUnavailable, message).retry_after(1)
    }

    /// 504 without `Retry-After`: client-go would repeat the request ten times, each time for a
    /// whole deadline, and a write may have been applied.
    pub fn timeout(message: impl Into<String>) -> Self {
        Self::new(504, StatusReason::Timeout, message)
    }

    /// 504 for a revision that this member has not reached.
    pub fn revision_too_large(requested: u64, current: u64) -> Self {
        let message =
            format!("Timeout: Too large resource version: {requested}, current: {current}");
        Self::timeout(message)
            .cause("ResourceVersionTooLarge", "Too large resource version", "")
            .retry_after(1)
    }

    /// The response to a failed proposal. Clients repeat every request with a `Retry-After`, POST
    /// and PATCH too.
    pub(crate) fn from_propose_error(error: &ProposeError) -> Self {
        let late = || {
            Self::timeout(format!("request did not complete within the allotted timeout: {error}"))
        };
        match error {
            ProposeError::NotApplied(rejection) => match rejection {
                Rejection::Stopping(why) => Self::unavailable(format!("cannot write: {why}")),
                Rejection::DeadlineExceeded => late(),
                // Kubernetes has no reason for a full disk. The code is WebDAV's, and clients take
                // it as an error of the server.
                Rejection::ReadOnly(_) => {
                    Self::new(507, StatusReason::InsufficientStorage, error.to_string())
                }
                Rejection::TooLarge { .. } => {
                    Self::new(413, StatusReason::RequestEntityTooLarge, error.to_string())
                }
            },
            ProposeError::OutcomeUnknown(
                Interruption::DeadlineExceeded | Interruption::Stopping(_),
            ) => late().of_write(WriteFailure::OutcomeUnknown),
        }
    }

    /// The response to a failed read.
    pub(crate) fn from_read_error(error: &ReadError, requested: Option<u64>) -> Self {
        match (error, requested) {
            (ReadError::DeadlineExceeded { current }, Some(requested)) => {
                Self::revision_too_large(requested, *current)
            }
            (ReadError::DeadlineExceeded { .. }, None) => Self::timeout(format!(
                "request did not complete within the allotted timeout: {error}"
            )),
            (ReadError::Compacted { .. }, _) => {
                Self::expired("The resourceVersion for the provided list is too old.")
            }
            (ReadError::Stopping(why), _) => Self::unavailable(format!("cannot read: {why}")),
        }
    }

    /// 503 for a token that cannot be checked. There is no `Retry-After` for a missed deadline:
    /// each repetition would wait for another one.
    pub(crate) fn authenticating(error: &ReadError) -> Self {
        let message = format!("cannot authenticate the bearer token: {error}");
        match error {
            ReadError::DeadlineExceeded { .. } => {
                Self::new(503, StatusReason::ServiceUnavailable, message)
            }
            ReadError::Stopping(why) => {
                Self::unavailable(format!("cannot authenticate the bearer token: {why}"))
            }
            ReadError::Compacted { .. } => Self::unavailable(message),
        }
    }

    /// The response to a refused watch.
    pub(crate) fn from_watch_error(error: &WatchError) -> Self {
        match error {
            WatchError::Compacted { requested, floor } => {
                Self::expired(format!("too old resource version: {requested} ({floor})"))
            }
            WatchError::Stopping(why) => Self::unavailable(format!("cannot watch: {why}")),
        }
    }

    /// The response to a refused command.
    pub(crate) fn refused(refusal: &Refusal, kind: &Kind, name: &str) -> Self {
        match refusal {
            Refusal::Exists { .. } => Self::already_exists(kind, name),
            Refusal::NotFound => Self::not_found(kind, name),
            Refusal::Conflict { .. } => Self::modified(kind, name),
            Refusal::StaleEpoch { .. } => {
                Self::conflict(kind, name, "the request is from the controllers of a former leader")
                    .of_write(WriteFailure::StaleEpoch)
            }
            Refusal::OutcomeUnknown => Self::outcome_unknown(),
            other => Self::internal(other),
        }
    }

    pub(crate) fn outcome_unknown() -> Self {
        Self::timeout("the outcome of the request is unknown: it may have been applied")
            .of_write(WriteFailure::OutcomeUnknown)
    }

    pub fn to_json(&self) -> Value {
        let mut status = json!({
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": {},
            "status": "Failure",
            "message": self.message,
        });
        if self.reason != StatusReason::Unknown {
            status["reason"] = self.reason.as_str().into();
        }
        if let Some(next) = &self.next {
            status["metadata"]["continue"] = next.clone().into();
        }
        if !self.details.is_empty() {
            status["details"] = Value::Object((*self.details).clone());
        }
        status["code"] = self.code.into();
        status
    }
}

/// Joins findings as Kubernetes does: several are in brackets.
fn listed(causes: &[Cause]) -> String {
    let shown: Vec<String> = causes.iter().map(ToString::to_string).collect();
    match &shown[..] {
        [one] => one.clone(),
        many => format!("[{}]", many.join(", ")),
    }
}

/// The resource as messages name it: `pods`, `deployments.apps`.
pub(crate) fn resource(kind: &Kind) -> String {
    with_group(kind.plural, kind.group)
}

fn with_group(name: &str, group: &str) -> String {
    if group.is_empty() { name.to_owned() } else { format!("{name}.{group}") }
}

impl From<api_memory::NoRoom> for Status {
    fn from(refusal: api_memory::NoRoom) -> Self {
        match refusal {
            api_memory::NoRoom::Busy => {
                Self::too_many_requests(&format!("Too many requests: {refusal}"), Some(1))
            }
            api_memory::NoRoom::TooLarge => Self::new(
                413,
                StatusReason::RequestEntityTooLarge,
                format!("Request entity too large: {refusal}"),
            ),
        }
    }
}

impl From<panic_boundary::Panic> for Status {
    fn from(panic: panic_boundary::Panic) -> Self {
        Self::internal(panic)
    }
}

impl IntoResponse for Status {
    fn into_response(self) -> Response {
        let code = StatusCode::from_u16(self.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (code, self.to_json().to_string() + "\n").into_response();
        response.extensions_mut().insert(self.warnings);
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(seconds) = self.details.get("retryAfterSeconds").and_then(Value::as_u64) {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use raft_state::store::{RefusalReason, WriteRefusal};

    use super::*;

    /// The code, the reason, and after how many seconds client-go sends the request again, whatever
    /// its method.
    fn retry_advice(status: Status) -> (u16, &'static str, Option<u64>) {
        let (code, reason) = (status.code, status.reason.as_str());
        let response = status.into_response();
        let seconds = response
            .headers()
            .get(header::RETRY_AFTER)
            .and_then(|value| value.to_str().ok()?.parse().ok());
        // As `checkWait` in its `rest/with_retry.go`.
        (code, reason, seconds.filter(|_| code == 429 || code >= 500))
    }

    #[test]
    fn only_a_write_that_was_not_applied_is_sent_again() {
        let check = |error: ProposeError,
                     expected: (u16, &str, Option<u64>),
                     write: Option<WriteFailure>| {
            let status = Status::from_propose_error(&error);
            assert_eq!(status.write, write, "{error}");
            assert_eq!(retry_advice(status), expected, "{error}");
        };
        let why = || "the member is stopping".to_owned();
        let refusal =
            WriteRefusal { reason: RefusalReason::NoSpace, message: "the disk is full".to_owned() };
        let not_applied =
            |rejection, expected| check(ProposeError::NotApplied(rejection), expected, None);
        not_applied(Rejection::Stopping(why()), (503, "ServiceUnavailable", Some(1)));
        // Each of ten attempts would wait for a whole deadline.
        not_applied(Rejection::DeadlineExceeded, (504, "Timeout", None));
        not_applied(Rejection::ReadOnly(refusal), (507, "InsufficientStorage", None));
        not_applied(
            Rejection::TooLarge { bytes: 2, limit: 1 },
            (413, "RequestEntityTooLarge", None),
        );
        let unknown = |interruption| {
            let write = Some(WriteFailure::OutcomeUnknown);
            check(ProposeError::OutcomeUnknown(interruption), (504, "Timeout", None), write);
        };
        unknown(Interruption::DeadlineExceeded);
        unknown(Interruption::Stopping(why()));
    }

    #[test]
    fn a_refused_command_is_not_sent_again() {
        let kind = api_kinds::registry::KINDS[0];
        let check = |refusal: Refusal, expected: (u16, &str), write: Option<WriteFailure>| {
            let status = Status::refused(&refusal, kind, "a");
            assert_eq!(status.write, write, "{refusal}");
            assert_eq!(retry_advice(status), (expected.0, expected.1, None), "{refusal}");
        };
        check(Refusal::Conflict { mod_revision: 4 }, (409, "Conflict"), None);
        check(
            Refusal::StaleEpoch { current: 4 },
            (409, "Conflict"),
            Some(WriteFailure::StaleEpoch),
        );
        check(Refusal::OutcomeUnknown, (504, "Timeout"), Some(WriteFailure::OutcomeUnknown));
    }

    #[test]
    fn a_read_is_sent_again_where_another_member_may_answer() {
        let stopping = || "the member is stopping".to_owned();
        let reading = |error: ReadError, requested, expected: (u16, &str, Option<u64>)| {
            assert_eq!(
                retry_advice(Status::from_read_error(&error, requested)),
                expected,
                "{error}"
            );
        };
        reading(ReadError::Stopping(stopping()), None, (503, "ServiceUnavailable", Some(1)));
        reading(ReadError::DeadlineExceeded { current: 4 }, None, (504, "Timeout", None));
        reading(ReadError::DeadlineExceeded { current: 4 }, Some(9), (504, "Timeout", Some(1)));
        reading(ReadError::Compacted { requested: 1, floor: 4 }, Some(1), (410, "Expired", None));
        let watching = |error: WatchError, expected: (u16, &str, Option<u64>)| {
            assert_eq!(retry_advice(Status::from_watch_error(&error)), expected, "{error}");
        };
        watching(WatchError::Stopping(stopping()), (503, "ServiceUnavailable", Some(1)));
        watching(WatchError::Compacted { requested: 1, floor: 4 }, (410, "Expired", None));
    }
}
