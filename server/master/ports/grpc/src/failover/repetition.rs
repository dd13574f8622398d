//! Repetitions: attempts that a client sends while an earlier one still waits at another master.
//!
//! Two attempts may run at once only if the log alone decides what a write does. A client cannot
//! tell an aggregated API from a custom kind, so it marks the attempt, and the master decides.

use std::sync::Arc;

use api_proto::v1;
use api_rest::Api;
use http::{Extensions, HeaderMap};
use tonic::Status;

use crate::status::mark_not_applied;

/// The metadata that marks the repetition of a write.
const MARK: &str = "trireme-repetition";

/// Refuses the repetition of a write that has effects beside the log, or that ignores its id. The
/// client then waits for its first attempt.
pub(crate) fn check(
    headers: &HeaderMap,
    extensions: &Extensions,
    target: &v1::ObjectRef,
) -> Result<(), Status> {
    if !headers.contains_key(MARK) {
        return Ok(());
    }

    let api = extensions.get::<Arc<Api>>();
    let is_local = api.is_some_and(|api| !api.is_aggregated(&target.api_version));
    let is_service = target.api_version == "v1" && target.resource == "services";
    if is_local && !is_service && !matches!(target.subresource.as_str(), "eviction" | "token") {
        return Ok(());
    }
    let message = "this write cannot be repeated while an earlier attempt waits; wait for that one";
    Err(mark_not_applied(Status::unimplemented(message)))
}
