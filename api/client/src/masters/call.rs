//! The attempts of one call.
//!
//! A retry follows an attempt that has failed. A repetition goes to a second master while the first
//! attempt still waits at a suspect one. The first success or recorded refusal ends the call.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use planted_bugs::planted;
use tokio::time::sleep_until;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Code, Request, Response, Status};

use super::liveness::Waiter;
use super::{Backoff, Connection, Masters, random_id};
use crate::Error;
use crate::channel::{Channel, Delivery};
use crate::error::{is_from_transport, is_throttled, is_transient, no_response, was_not_applied};

/// An attempt that cannot be repeated is given up after this, if its master is lost by then.
const ABANDON_AFTER: Duration = Duration::from_secs(5);
/// The time that a byte of a request may take on a slow link, 8 Mbit/s. A question for a sign of
/// life would wait behind it.
const BYTE_TIME: Duration = Duration::from_micros(1);

/// When a call may be retried or repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// A read, which is retried and repeated.
    Read,
    /// As a read. It is also repeated after half its time, whatever the master's signs of life say.
    Renewal,
    /// Retried after any transient failure, because that does no harm; never repeated.
    Always,
    /// Retried only when it is known to have changed nothing; never repeated.
    IfNotApplied,
    /// Retried and repeated with a request id, so that it is applied once.
    WithId,
    /// As `WithId`, but the second master decides whether it may be repeated.
    ObjectWrite,
}

impl RetryPolicy {
    fn has_id(self) -> bool {
        matches!(self, Self::WithId | Self::ObjectWrite)
    }

    fn is_write(self) -> bool {
        self.has_id() || self == Self::IfNotApplied
    }

    fn may_repeat_at(self, connection: &Connection) -> bool {
        match self {
            Self::Read | Self::Renewal | Self::WithId => true,
            Self::ObjectWrite => connection.checks_repetitions(),
            Self::Always | Self::IfNotApplied => false,
        }
    }
}

impl Masters {
    /// Makes a call, at other masters too while that is safe and there is time.
    pub(crate) async fn call<M, T, F>(
        &self,
        retry: RetryPolicy,
        message: M,
        send: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Error>
    where
        M: prost::Message + Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        Ok(self.call_with_connection(retry, message, send).await?.0)
    }

    /// As [`Masters::call`]. Also returns the connection that has answered.
    pub(crate) async fn call_with_connection<M, T, F>(
        &self,
        retry: RetryPolicy,
        message: M,
        send: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<(T, Arc<Connection>), Error>
    where
        M: prost::Message + Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut call = Call::new(self, retry, message.encoded_len())?;
        let mut responses: Vec<Pin<Box<F>>> = Vec::new();
        let mut moves = self.failover.moves();
        loop {
            if let Some(status) = call.abandon() {
                responses.clear();
                call.fail(0, status)?;
            }
            if let Some((channel, request)) = call.next_attempt() {
                responses.push(Box::pin(send(channel, request.map(|()| message.clone()))));
            }

            tokio::select! {
                biased;
                (index, response) = first_of(&mut responses) => match response {
                    Ok(response) => return Ok((response.into_inner(), call.win(index))),
                    Err(status) => call.fail(index, status)?,
                },
                () = sleep_until(call.next_wake().into()) => call.wake()?,
                _ = moves.changed() => {}
            }
        }
    }
}

/// Removes the first future that ends, and returns its index and output.
async fn first_of<F: Future>(futures: &mut Vec<Pin<Box<F>>>) -> (usize, F::Output) {
    poll_fn(|context| {
        for index in 0..futures.len() {
            if let Poll::Ready(output) = futures[index].as_mut().poll(context) {
                drop(futures.remove(index));
                return Poll::Ready((index, output));
            }
        }
        Poll::Pending
    })
    .await
}

/// An attempt that waits for its response.
struct Attempt {
    connection: Arc<Connection>,
    delivery: Delivery,
    begun: Instant,
    is_repetition: bool,
    /// Whether it counts as suspect, whatever its master's signs of life say.
    is_overdue: bool,
}

/// How far the attempts of a call got, which decides its error.
#[derive(Default)]
struct Progress {
    was_sent: bool,
    may_be_applied: bool,
    /// The last failure.
    failure: Option<Status>,
}

/// The decisions of a call.
struct Call<'a> {
    masters: &'a Masters,
    retry: RetryPolicy,
    metadata: MetadataMap,
    deadline: Instant,
    /// The oldest first.
    attempts: Vec<Attempt>,
    progress: Progress,
    backoff: Backoff,
    /// The end of the pause after a failure.
    paused_until: Option<Instant>,
    supervise_at: Instant,
    /// When a renewal leaves its master.
    overdue_at: Option<Instant>,
    /// False while a master's refusal waits for the outcome of another attempt.
    may_repeat: bool,
    has_just_renewed: bool,
}

impl<'a> Call<'a> {
    fn new(masters: &'a Masters, retry: RetryPolicy, bytes: usize) -> Result<Self, Error> {
        let now = Instant::now();
        let patience = masters.failover.patience();
        let upload = BYTE_TIME * u32::try_from(bytes).unwrap_or(u32::MAX);
        let overdue_at = now + masters.timeout / 2;
        let mut call = Self {
            masters,
            retry,
            metadata: MetadataMap::new(),
            deadline: now + masters.timeout,
            attempts: Vec::new(),
            progress: Progress::default(),
            backoff: Backoff::of(masters),
            paused_until: None,
            supervise_at: now + patience / 2 + upload,
            overdue_at: (retry == RetryPolicy::Renewal).then_some(overdue_at),
            may_repeat: true,
            has_just_renewed: false,
        };
        if masters.timeout.is_zero() {
            let error = masters.timeout_error("the timeout passed before the call".to_owned());
            return Err(call.undecided(error));
        }

        let request = masters.request(()).map_err(|status| call.undecided(status.into()))?;
        call.metadata = request.into_parts().0;
        if retry.has_id() {
            let id = masters.request_id.clone().unwrap_or_else(new_id);
            call.metadata.insert("idempotency-key", id);
        }
        masters.failover.record_call();
        Ok(call)
    }

    /// Begins an attempt, if one is due.
    fn next_attempt(&mut self) -> Option<(Channel, Request<()>)> {
        let now = Instant::now();
        self.paused_until.take_if(|until| now >= *until);
        let connection = self.masters.failover.current();
        let is_repetition = !self.attempts.is_empty();
        if self.paused_until.is_some() || (is_repetition && !self.decide_to_repeat(&connection)) {
            return None;
        }

        let delivery = Delivery::default();
        let mut request = Request::new(());
        *request.metadata_mut() = self.metadata.clone();
        request.extensions_mut().insert(delivery.clone());
        request.set_timeout(self.deadline.saturating_duration_since(now));
        if is_repetition {
            tracing::debug!(master = connection.connector.master, "repeating a call");
        }
        if is_repetition && self.retry.has_id() {
            let metadata = request.metadata_mut();
            metadata.insert("trireme-repetition", AsciiMetadataValue::from_static("1"));
            if planted!(SecondAttemptHasNewId) {
                metadata.insert("idempotency-key", new_id());
            }
        }

        let channel = connection.channel();
        let attempt =
            Attempt { connection, delivery, begun: now, is_repetition, is_overdue: false };
        self.attempts.push(attempt);
        Some((channel, request))
    }

    /// Whether to repeat the call on this connection. If so, the repetition is paid for.
    fn decide_to_repeat(&self, connection: &Arc<Connection>) -> bool {
        let is_there = |attempt: &Attempt| Arc::ptr_eq(&attempt.connection, connection);
        if self.attempts.iter().any(is_there)
            || !self.may_repeat
            || !self.retry.may_repeat_at(connection)
        {
            return false;
        }

        let now = Instant::now();
        let is_suspect =
            |attempt: &Attempt| attempt.is_overdue || attempt.connection.liveness().is_suspect(now);
        // A lost master does no work, so a repetition adds no load.
        let is_lost = |attempt: &Attempt| attempt.connection.liveness().is_lost(now);
        self.attempts.iter().all(is_suspect)
            && (self.attempts.iter().all(is_lost) || self.masters.failover.pay_for_repetition())
    }

    /// The failure of the only attempt, if the client has left its master and it is better retried
    /// than awaited.
    fn abandon(&self) -> Option<Status> {
        let [attempt] = &self.attempts[..] else { return None };
        let failover = &self.masters.failover;
        if failover.is_current(&attempt.connection) {
            return None;
        }

        let now = Instant::now();
        let liveness = attempt.connection.liveness();
        let is_stuck = self.retry != RetryPolicy::IfNotApplied
            && now >= attempt.begun + ABANDON_AFTER
            && liveness.is_lost(now);
        (is_stuck || (liveness.is_suspect(now) && attempt.delivery.withdraw())).then(no_response)
    }

    fn next_wake(&self) -> Instant {
        self.paused_until.unwrap_or(self.deadline).min(self.supervise_at).min(self.deadline)
    }

    /// Looks after the masters while the call waits. Fails at the deadline.
    fn wake(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        let failover = &self.masters.failover;
        // Also at the deadline, so that a series of short calls leaves a silent master.
        if now >= self.supervise_at || (now >= self.deadline && !self.attempts.is_empty()) {
            let patience = failover.supervise(Waiter::Call);
            for attempt in &self.attempts {
                failover.ask(&attempt.connection, patience, Waiter::Call);
            }
            self.supervise_at = now + patience / 2;
        }
        if now >= self.deadline {
            return Err(self.give_up());
        }

        if self.overdue_at.take_if(|at| now >= *at).is_some() {
            for attempt in &mut self.attempts {
                attempt.is_overdue = true;
                failover.fail_over(&attempt.connection, &no_response());
            }
        }
        Ok(())
    }

    /// Ends the call with the answer to an attempt, whose master the client then uses.
    fn win(&mut self, index: usize) -> Arc<Connection> {
        let winner = self.attempts.remove(index).connection;
        self.settle(index, &winner);
        winner
    }

    /// `index` is where the winning attempt was.
    fn settle(&self, index: usize, winner: &Arc<Connection>) {
        for later in &self.attempts[index..] {
            self.masters.failover.go_back(&later.connection, winner);
        }
        self.masters.failover.record_answer(winner);
    }

    /// Records the failure of an attempt. Fails if that ends the call.
    fn fail(&mut self, index: usize, status: Status) -> Result<(), Error> {
        let attempt = self.attempts.remove(index);
        self.may_repeat |= self.attempts.is_empty();

        // A refused certificate is read again, but not twice in a row.
        self.has_just_renewed =
            !self.has_just_renewed && self.masters.renew_identity(&attempt.connection, &status);
        if self.has_just_renewed {
            return Ok(());
        }

        if is_transient(&status) || (self.retry.is_write() && is_outcome_open(&status)) {
            self.prepare_retry(&attempt, &status)
        } else if self.retry.is_write() && is_inconclusive(&status) {
            self.progress.may_be_applied |= status.code() == Code::Internal
                && !was_not_applied(&status)
                && !status.metadata().contains_key("trireme-reason");
            if attempt.is_repetition || !self.attempts.is_empty() {
                self.may_repeat = self.attempts.is_empty();
                Ok(())
            } else if self.progress.may_be_applied {
                Err(Error::OutcomeUnknown(status.message().to_owned()))
            } else {
                Err(status.into())
            }
        } else if is_outcome_open(&status) && !self.attempts.is_empty() {
            self.may_repeat = false;
            Ok(())
        } else if is_outcome_open(&status) {
            // The next call must not wait for the same master.
            self.masters.failover.fail_over(&attempt.connection, &status);
            Err(status.into())
        } else {
            self.settle(index, &attempt.connection);
            Err(status.into())
        }
    }

    /// Sets the pause after a transient failure. Fails if the call cannot go on.
    fn prepare_retry(&mut self, attempt: &Attempt, status: &Status) -> Result<(), Error> {
        let now = Instant::now();
        self.record(attempt, status);
        if now < self.deadline {
            self.masters.failover.fail_over(&attempt.connection, status);
        }
        if self.retry == RetryPolicy::IfNotApplied && self.progress.may_be_applied {
            return Err(self.give_up());
        }
        if self.attempts.is_empty() && !self.progress.may_be_applied {
            self.backoff.check_trust(status).map_err(|error| self.undecided(error))?;
        }

        // An attempt that the deadline cuts off would turn a certain refusal into an unknown
        // outcome.
        let margin =
            if is_throttled(status) { self.masters.failover.patience() } else { Duration::ZERO };
        let paused_until = now + self.backoff.next();
        self.paused_until = Some(paused_until);
        if self.attempts.is_empty() && paused_until + margin >= self.deadline {
            return Err(self.give_up());
        }
        Ok(())
    }

    fn record(&mut self, attempt: &Attempt, status: &Status) {
        let was_sent = !(is_from_transport(status) && attempt.delivery.withdraw());
        self.progress.was_sent |= was_sent;
        self.progress.may_be_applied |=
            was_sent && self.retry.is_write() && !was_not_applied(status);
        self.progress.failure = Some(status.clone());
    }

    /// The error of a call that no master has decided.
    fn give_up(&mut self) -> Error {
        for attempt in std::mem::take(&mut self.attempts) {
            self.record(&attempt, &no_response());
        }
        let last = self.progress.failure.take().unwrap_or_else(no_response);
        let message = last.message().to_owned();
        self.undecided(if self.progress.may_be_applied {
            Error::OutcomeUnknown(message)
        } else if !self.progress.was_sent {
            Error::Unreachable(message)
        } else if is_from_transport(&last) {
            self.masters.timeout_error(message)
        } else {
            last.into()
        })
    }

    /// An earlier call with the caller's id may have been applied, whatever this one did.
    fn undecided(&self, error: Error) -> Error {
        let may_be_resend = self.masters.may_be_resend && self.retry.has_id();
        match error {
            Error::OutcomeUnknown(_) => error,
            _ if may_be_resend => Error::OutcomeUnknown(error.to_string()),
            _ => error,
        }
    }
}

fn new_id() -> AsciiMetadataValue {
    random_id().parse().expect("digits are ASCII")
}

/// Whether a deadline passed inside the cluster, or a master did not learn the outcome.
fn is_outcome_open(status: &Status) -> bool {
    matches!(status.code(), Code::DeadlineExceeded | Code::Unknown | Code::Cancelled)
}

/// Whether a master may say this without recording it for the request id, so that it tells nothing
/// about another attempt.
fn is_inconclusive(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unauthenticated
            | Code::PermissionDenied
            | Code::Unimplemented
            | Code::FailedPrecondition
            | Code::Internal
            | Code::ResourceExhausted
    )
}
