//! The rate limit for calls to the cloud, because clouds limit their clients' rates. The cloud is
//! asked about an object at once when the inputs have changed, and otherwise after a period.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use tonic::{Code, Result};

/// The retry interval after a failure, and for a node that is not ready: kube's
/// `--node-monitor-period`.
pub const RETRY_PERIOD: Duration = Duration::from_secs(5);
/// The interval after a success, to pick up changes in the cloud: kube's
/// `--node-status-update-frequency`.
pub const RESYNC_PERIOD: Duration = Duration::from_secs(300);

struct Attempt<I> {
    inputs: I,
    due_at: Instant,
    failure: Option<String>,
    /// Whether the provider granted the request, or refused it with `FailedPrecondition`.
    is_answered: bool,
}

/// The last attempt for each uid. `I` is the inputs that an attempt depends on.
#[derive(Default)]
pub struct Attempts<I>(HashMap<String, Attempt<I>>);

impl<I: PartialEq> Attempts<I> {
    pub fn is_due(&self, uid: &str, inputs: &I) -> bool {
        self.0.get(uid).is_none_or(|last| last.inputs != *inputs || last.due_at <= Instant::now())
    }

    /// The inputs of the last attempt for an object, if the provider has granted or refused it.
    pub fn answered(&self, uid: &str) -> Option<&I> {
        self.0.get(uid).filter(|last| last.is_answered).map(|last| &last.inputs)
    }

    /// Notes a result, which holds for `period` unless it is a failure. Returns the message of a
    /// failure that is new.
    pub fn record(
        &mut self,
        uid: &str,
        inputs: I,
        result: Result<()>,
        period: Duration,
    ) -> Option<String> {
        let is_answered =
            result.as_ref().err().is_none_or(|error| error.code() == Code::FailedPrecondition);
        let (period, failure) = match result {
            // A write met a conflict: the next pass tries again.
            Err(error) if error.code() == Code::Aborted => (Duration::ZERO, None),
            Err(error) if error.code() != Code::Unimplemented => {
                (RETRY_PERIOD, Some(error.message().to_owned()))
            }
            _ => (period, None),
        };

        let due_at = Instant::now() + period;
        let attempt = Attempt { inputs, due_at, failure: failure.clone(), is_answered };
        let last_failure = self.0.insert(uid.to_owned(), attempt).and_then(|last| last.failure);
        if failure == last_failure { None } else { failure }
    }

    /// Makes the next failure of an object a new one, because the last was not reported.
    pub fn forget_failure(&mut self, uid: &str) {
        if let Some(last) = self.0.get_mut(uid) {
            last.failure = None;
        }
    }

    /// Forgets the objects that are long overdue, and so are gone.
    pub fn prune(&mut self) {
        self.0.retain(|_, last| last.due_at.elapsed() < RESYNC_PERIOD);
    }
}
