//! Maps the store's errors to gRPC status codes.

use raft_node::AdminError;
use raft_state::store::{Interruption, ProposeError, ReadError, Rejection, WatchError};
use raft_state::{Refusal, Revision};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// Metadata: "no" when a failed call is known to have changed nothing.
pub(super) const APPLIED: &str = "trireme-applied";
/// Metadata: the compaction floor, when a revision lies below it.
const COMPACTED: &str = "trireme-compacted-revision";

/// The message of a stream that ends because its master stops.
const STOPPING: &str = "this member is stopping or has no quorum; resume at another";

/// The end of a watch whose token has ended. Clients resume after `UNAVAILABLE`, with the token
/// that they have by then, and give up after `UNAUTHENTICATED`.
pub(super) fn token_ended() -> Status {
    Status::unavailable("the token of this watch is no longer valid; resume with a current one")
}

/// Marks a failure as one that changed nothing.
pub(super) fn mark_not_applied(mut status: Status) -> Status {
    status.metadata_mut().insert(APPLIED, MetadataValue::from_static("no"));
    status
}

fn compacted(requested: Revision, floor: Revision) -> Status {
    let mut status =
        Status::out_of_range(format!("revision {requested} is compacted, the floor is {floor}"));
    status.metadata_mut().insert(COMPACTED, MetadataValue::from(floor));
    status
}

/// The status of a request about the membership that was not carried out.
pub(super) fn from_admin_error(error: &AdminError) -> Status {
    let text = error.to_string();
    match error {
        AdminError::Unknown(_) => Status::not_found(text),
        AdminError::Refused(_) => Status::failed_precondition(text),
        AdminError::DeadlineExceeded(_) => Status::deadline_exceeded(text),
        AdminError::Stopping => Status::unavailable(text),
    }
}

/// The status of a failed proposal. Clients usually retry on `UNAVAILABLE`, so a proposal that may
/// have been applied never gets it.
pub(super) fn from_propose_error(error: &ProposeError) -> Status {
    let text = error.to_string();
    match error {
        ProposeError::NotApplied(rejection) => mark_not_applied(match rejection {
            Rejection::DeadlineExceeded => Status::deadline_exceeded(text),
            Rejection::Stopping(why) => Status::unavailable(format!("cannot write: {why}")),
            Rejection::ReadOnly(_) => Status::resource_exhausted(text),
            Rejection::TooLarge { .. } => Status::invalid_argument(text),
        }),
        ProposeError::OutcomeUnknown(Interruption::DeadlineExceeded) => {
            Status::deadline_exceeded(text)
        }
        ProposeError::OutcomeUnknown(Interruption::Stopping(_)) => Status::unknown(text),
    }
}

/// The status of a failed proposal that may be repeated whether it was applied or not.
pub(super) fn from_repeatable_propose_error(error: &ProposeError) -> Status {
    match error {
        ProposeError::OutcomeUnknown(Interruption::Stopping(_)) => {
            Status::unavailable(error.to_string())
        }
        _ => from_propose_error(error),
    }
}

pub(super) fn from_read_error(error: &ReadError) -> Status {
    match error {
        ReadError::DeadlineExceeded { .. } => Status::deadline_exceeded(error.to_string()),
        ReadError::Compacted { requested, floor } => compacted(*requested, *floor),
        ReadError::Stopping(why) => Status::unavailable(format!("cannot read: {why}")),
    }
}

pub(super) fn from_watch_error(error: &WatchError) -> Status {
    match error {
        WatchError::Compacted { requested, floor } => compacted(*requested, *floor),
        WatchError::Stopping(_) => Status::unavailable(STOPPING),
    }
}

pub(super) fn refused(refusal: &Refusal) -> Status {
    let text = refusal.to_string();
    match refusal {
        Refusal::LeaseNotFound | Refusal::NotFound => Status::not_found(text),
        Refusal::LeaseExists | Refusal::Exists { .. } => Status::already_exists(text),
        Refusal::Conflict { .. } | Refusal::StaleEpoch { .. } | Refusal::StaleExpiry { .. } => {
            Status::failed_precondition(text)
        }
        Refusal::BadLease | Refusal::DuplicateKey => Status::invalid_argument(text),
        Refusal::BadCompaction { requested, floor, .. } if requested <= floor => {
            compacted(*requested, *floor)
        }
        Refusal::BadCompaction { .. } | Refusal::FutureRevision { .. } => {
            Status::out_of_range(text)
        }
        Refusal::CompactedRevision { requested, floor } => compacted(*requested, *floor),
        Refusal::OutcomeUnknown => Status::unknown(text),
        _ => Status::internal(text),
    }
}

/// Whether REST has refused a path that leads to no resource.
pub(crate) fn is_wrong_path(refusal: &Status) -> bool {
    let messages = ["the server could not find the requested resource", "404 page not found"];
    refusal.code() == Code::NotFound && messages.contains(&refusal.message())
}

#[cfg(test)]
mod tests {
    use raft_state::store::{RefusalReason, WriteRefusal};

    use super::*;

    #[test]
    fn a_failed_write_says_whether_it_may_be_sent_again() {
        let check = |error: ProposeError, code: Code, applied: Option<&str>| {
            let status = from_propose_error(&error);
            let said = status.metadata().get(APPLIED).map(|value| value.to_str().expect("ASCII"));
            assert_eq!((status.code(), said), (code, applied), "{error}");
        };
        let refusal =
            WriteRefusal { reason: RefusalReason::NoSpace, message: "the disk is full".to_owned() };
        let not_applied =
            |rejection, code| check(ProposeError::NotApplied(rejection), code, Some("no"));
        not_applied(Rejection::ReadOnly(refusal), Code::ResourceExhausted);
        not_applied(Rejection::TooLarge { bytes: 9, limit: 8 }, Code::InvalidArgument);
        not_applied(Rejection::DeadlineExceeded, Code::DeadlineExceeded);
        not_applied(Rejection::Stopping(String::new()), Code::Unavailable);
        let unknown =
            |interruption, code| check(ProposeError::OutcomeUnknown(interruption), code, None);
        unknown(Interruption::DeadlineExceeded, Code::DeadlineExceeded);
        unknown(Interruption::Stopping(String::new()), Code::Unknown);
    }

    #[test]
    fn a_read_is_repeated_elsewhere_when_the_member_stops() {
        let stopping = || "the member is stopping".to_owned();
        let check = |status: Status, code: Code| assert_eq!(status.code(), code, "{status}");
        check(from_read_error(&ReadError::Stopping(stopping())), Code::Unavailable);
        check(from_read_error(&ReadError::DeadlineExceeded { current: 4 }), Code::DeadlineExceeded);
        check(from_read_error(&ReadError::Compacted { requested: 1, floor: 4 }), Code::OutOfRange);
        check(from_watch_error(&WatchError::Stopping(stopping())), Code::Unavailable);
        check(
            from_watch_error(&WatchError::Compacted { requested: 1, floor: 4 }),
            Code::OutOfRange,
        );
        let again = ProposeError::OutcomeUnknown(Interruption::Stopping(stopping()));
        check(from_repeatable_propose_error(&again), Code::Unavailable);
    }

    #[test]
    fn what_is_compacted_names_the_floor() {
        let status = from_watch_error(&WatchError::Compacted { requested: 3, floor: 9 });
        assert_eq!(status.code(), Code::OutOfRange);
        assert_eq!(status.metadata().get(COMPACTED).map(|v| v.as_bytes()), Some(&b"9"[..]));
    }
}
