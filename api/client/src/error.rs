//! Errors, and whether a call that failed can be repeated.

use std::error::Error as _;
use std::io;
use std::str::FromStr;
use std::sync::Arc;

use tonic::{Code, Status};

/// Why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A master refused the call with this status.
    #[error("{}", .0.message())]
    Refused(Box<Status>),
    /// A master refused one write of a transaction, so that none was made.
    #[error("write {index} of the transaction failed: {}", .status.message())]
    WriteFailed {
        /// The write's place in the transaction, from 0.
        index: usize,
        /// The refusal, as the write's own call would get it.
        status: Box<Status>,
    },
    /// A guard of [`crate::Client::atomically`] does not hold; nothing was changed.
    #[error("a guard of the transaction does not hold")]
    GuardFailed,
    /// The revision is compacted: list again.
    #[error("revisions below {floor} are compacted")]
    Compacted {
        /// The oldest revision that is kept.
        floor: u64,
    },
    /// The call may or may not have had its effect.
    #[error("the outcome is unknown: {0}")]
    OutcomeUnknown(String),
    /// No master could be reached in time, or none answered within [`crate::Options::deadline`];
    /// nothing was changed.
    #[error("no master answered in time, the last said: {0}")]
    Unreachable(String),
    /// The timeout of [`crate::Client::with_timeout`] passed while the call waited for a response;
    /// nothing was changed.
    #[error("no master answered in time, the last said: {0}")]
    TimedOut(String),
    /// The masters' certificates do not match the CA or the server name; nothing was changed.
    #[error("check the CA and the server's name: {0}")]
    UntrustedServer(String),
    /// The session was closed, or its lease was revoked or not renewed in time. See
    /// [`crate::Session::last_error`].
    #[error("the session has ended")]
    SessionEnded,
    /// Another client deleted the key with which this one waited for a lock.
    #[error("the lock's key was deleted")]
    LockLost,
    /// The configuration or an argument is invalid, such as an address or a certificate.
    #[error("invalid client configuration: {0}")]
    Setup(String),
}

impl Error {
    /// The gRPC code, when a master gave one.
    pub fn code(&self) -> Option<Code> {
        match self {
            Self::Refused(status) | Self::WriteFailed { status, .. } => Some(status.code()),
            Self::Compacted { .. } => Some(Code::OutOfRange),
            _ => None,
        }
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        if is_from_transport(&status) {
            return Self::Unreachable(status.message().to_owned());
        }
        if let Some(index) = number(&status, "trireme-write") {
            return Self::WriteFailed { index, status: Box::new(status) };
        }
        match number(&status, "trireme-compacted-revision") {
            Some(floor) => Self::Compacted { floor },
            None => Self::Refused(Box::new(status)),
        }
    }
}

fn number<T: FromStr>(status: &Status, metadata: &str) -> Option<T> {
    status.metadata().get(metadata)?.to_str().ok()?.parse().ok()
}

/// The status of a master whose release lacks a feature, which is named in the plural.
pub(crate) fn old_master(feature: &str) -> Status {
    Status::unimplemented(format!(
        "the master's release has no {feature}; upgrade all masters to 0.7.0 or later"
    ))
}

/// Whether a master does not know the call. The API's own refusals say that nothing was applied.
pub(crate) fn is_unknown_call(status: &Status) -> bool {
    status.code() == Code::Unimplemented && !was_not_applied(status)
}

/// The status that stands in for the response of a silent master.
pub(crate) fn no_response() -> Status {
    let mut status = Status::unavailable("it has not answered");
    status.set_source(Arc::new(io::Error::from(io::ErrorKind::TimedOut)));
    status
}

/// Whether a status comes from this side of the connection. tonic reports a broken connection with
/// almost any code. Unlike a master's status, it has a source.
pub(crate) fn is_from_transport(status: &Status) -> bool {
    status.source().is_some()
}

/// Whether a master asks the client to slow down. A full store is a refusal instead.
pub(crate) fn is_throttled(status: &Status) -> bool {
    status.metadata().get("trireme-reason").is_some_and(|reason| reason == "TooManyRequests")
}

/// Whether the request has not left this process, or a master says that it changed nothing.
pub(crate) fn was_not_applied(status: &Status) -> bool {
    status.metadata().get("trireme-applied").is_some_and(|applied| applied == "no")
        || is_connect_failure(status)
}

fn causes(status: &Status) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(status.source(), |&error| error.source())
}

pub(crate) fn is_connect_failure(status: &Status) -> bool {
    causes(status).any(|error| error.is::<tonic::ConnectError>())
}

/// Whether the handshake rejected the master's certificate. One that is not valid yet does not
/// count, because it may soon be.
pub(crate) fn is_untrusted(status: &Status) -> bool {
    use rustls::CertificateError::{NotValidYet, NotValidYetContext};
    let tls = causes(status)
        .find_map(|error| error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref());
    match tls {
        Some(rustls::Error::InvalidCertificate(NotValidYet | NotValidYetContext { .. })) => false,
        Some(rustls::Error::InvalidCertificate(_)) => true,
        _ => false,
    }
}

/// Whether a retry may succeed, at another master or at the same one later.
pub(crate) fn is_transient(status: &Status) -> bool {
    status.code() == Code::Unavailable || is_throttled(status) || is_from_transport(status)
}

/// Whether a stream that has no deadline goes on after this failure.
pub(crate) fn may_resume(status: &Status) -> bool {
    is_transient(status) || status.code() == Code::DeadlineExceeded
}

/// Whether a read failed only because no master serves at the moment.
pub(crate) fn is_outage(error: &Error) -> bool {
    match error {
        Error::Unreachable(_) | Error::TimedOut(_) => true,
        Error::Refused(status) => may_resume(status),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_says_whether_to_try_again() {
        let check = |status: Status, passes: bool, untouched: bool| {
            assert_eq!(
                (is_transient(&status), was_not_applied(&status)),
                (passes, untouched),
                "{status:?}"
            );
        };
        check(Status::unavailable("stopping"), true, false);
        check(Status::invalid_argument("key must not be empty"), false, false);
        check(Status::internal("a defect"), false, false);
        let mut full = Status::resource_exhausted("the disk is full");
        check(full.clone(), false, false);
        full.metadata_mut().insert("trireme-applied", "no".parse().unwrap());
        check(full.clone(), false, true);
        full.metadata_mut().insert("trireme-reason", "TooManyRequests".parse().unwrap());
        check(full, true, true);
        let mut broken = Status::resource_exhausted("h2 protocol error");
        broken.set_source(Arc::new(io::Error::other("too_many_data_frames")));
        assert!(matches!(Error::from(broken.clone()), Error::Unreachable(_)));
        check(broken, true, false);
        let mut unreached = Status::unavailable("connecting");
        unreached.set_source(Arc::new(tonic::ConnectError("refused".into())));
        check(unreached, true, true);
    }

    #[test]
    fn a_compacted_revision_names_the_floor() {
        let mut status = Status::out_of_range("too old");
        status.metadata_mut().insert("trireme-compacted-revision", "17".parse().unwrap());
        assert!(matches!(Error::from(status), Error::Compacted { floor: 17 }));
    }
}
