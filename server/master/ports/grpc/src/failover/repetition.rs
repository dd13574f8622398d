//! Repetitions: attempts that a client sends while an earlier one still waits at another master.
//!
//! Two attempts may run at once only if the log alone decides what a write does. A client cannot
//! tell an aggregated API from a custom kind, so it marks the attempt, and the master decides.

use std::sync::Arc;

use api_proto::v1;
use api_rest::Api;
use http::{Extensions, HeaderMap};
use tonic::Status;

use crate::status::{is_wrong_path, mark_not_applied};

/// The metadata that marks the repetition of a write.
const MARK: &str = "trireme-repetition";

pub(crate) fn is_marked(headers: &HeaderMap) -> bool {
    headers.contains_key(MARK)
}

/// Refuses the repetition of a write that has effects beside the log, or that ignores its id. The
/// client then waits for its first attempt.
pub(crate) fn check(
    headers: &HeaderMap,
    extensions: &Extensions,
    target: &v1::ObjectRef,
) -> Result<(), Status> {
    if !is_marked(headers) {
        return Ok(());
    }

    let api = extensions.get::<Arc<Api>>();
    let is_local = api.is_some_and(|api| !api.is_aggregated(&target.api_version));
    let is_service = target.api_version == "v1" && target.resource == "services";
    if is_local && !is_service && !matches!(target.subresource.as_str(), "eviction" | "token") {
        return Ok(());
    }
    Err(wait_for_first_attempt())
}

/// The answer to a repetition that REST has refused. A kind that is not served is refused before the
/// request id is looked up, and the first attempt may be what has removed it.
pub(crate) fn unless_unrecorded(refusal: Status) -> Status {
    if is_wrong_path(&refusal) { wait_for_first_attempt() } else { refusal }
}

fn wait_for_first_attempt() -> Status {
    let message = "this write cannot be repeated while an earlier attempt waits; wait for that one";
    mark_not_applied(Status::unimplemented(message))
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn a_kind_that_is_gone_does_not_decide_a_write() {
        for (message, code) in [
            ("the server could not find the requested resource", Code::Unimplemented),
            ("configmaps \"a\" not found", Code::NotFound),
        ] {
            assert_eq!(unless_unrecorded(Status::not_found(message)).code(), code, "{message}");
        }
    }
}
