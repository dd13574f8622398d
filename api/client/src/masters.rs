//! Connections to the masters, failover between them, and the retry policy of calls.

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rand::Rng;
use tokio::sync::watch;
use tokio::time::error::Elapsed;
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Response, Status};

use crate::channel::{Channel, Connector, Delivery};
use crate::error::{is_connect_failure, is_transient, is_untrusted, was_not_applied};
use crate::{Config, Error, Tls};

/// A call for a lease leaves a silent master after this, because a lease may last only 2 s. Other
/// calls wait for the pings.
const SILENCE_LIMIT: Duration = Duration::from_secs(1);
/// A call for a lease has time for this many attempts: two silent masters of five, an election, and
/// a success.
const LEASE_ATTEMPTS: u32 = 4;
/// A year. The clock and gRPC's header cannot hold `Duration::MAX`.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// The message of the status that stands in for a silent master's response.
const NO_RESPONSE: &str = "it has not answered";
/// The first pause once every master has failed; doubles with each round.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The longest pause: an election takes less.
pub(crate) const PAUSE_MAX: Duration = Duration::from_millis(320);
/// The largest answer: an entry, or a message of a stream.
pub(crate) const ANSWER_BYTES_MAX: usize = 64 << 20;

/// The masters, the client's certificates, and the timeout of calls.
#[derive(Clone, Debug)]
pub struct Options {
    /// `host:port` of each master's API port, or of a front door.
    pub masters: Vec<String>,
    /// Certificates; `None` for a store-only server that listens in plain text.
    pub tls: Option<Tls>,
    /// How long a call may take, including its retries. Watches and backups have no
    /// limit.
    pub deadline: Duration,
}

/// A bearer token.
#[derive(Clone, Debug)]
pub enum Token {
    /// The token itself.
    Text(String),
    /// A file, which is read for each call because tokens are rotated.
    File(PathBuf),
}

/// The client. Clones share its connections.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) masters: Arc<Masters>,
}

/// The shared connections, and the options of calls.
#[derive(Clone, Debug)]
pub(crate) struct Masters {
    channels: Arc<[MasterChannel]>,
    /// The number of the channel in use. It only counts up: [`Masters::master`] wraps it around.
    current: Arc<AtomicUsize>,
    pub(crate) timeout: Duration,
    /// Whether the timeout comes from [`Client::with_timeout`]. Programs rely on
    /// [`Error::Unreachable`] after [`Options::deadline`].
    is_callers_timeout: bool,
    /// The time for a call's first attempt. It doubles when all masters were silent, so that slow
    /// calls end too.
    attempt_limit: Duration,
    request_id: Option<AsciiMetadataValue>,
    /// Whether an earlier call may have had that id.
    may_be_resend: bool,
    token: Option<Token>,
}

#[derive(Debug)]
struct MasterChannel {
    connector: Arc<Connector>,
    /// Replaced when it is silent, so that a load balancer can choose another master.
    channel: watch::Sender<Channel>,
}

impl MasterChannel {
    /// Replaces the connection, which ends the waits in [`Masters::unless_silent`].
    fn reconnect(&self) {
        self.channel.send_replace(self.connector.connect());
    }
}

/// When a call may be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// After any transient failure, because repeating it does no harm.
    Always,
    /// Only when it is known to have changed nothing.
    IfNotApplied,
    /// With a request id, so that it is applied once.
    WithId,
}

impl Client {
    /// A client; connects when first used. Needs a tokio runtime.
    ///
    /// # Errors
    /// [`Error::Setup`] when there is no master, or an address or certificate cannot be read.
    pub fn new(options: &Options) -> Result<Self, Error> {
        Self::from_config(&options.clone().into())
    }

    pub(crate) fn from_config(config: &Config) -> Result<Self, Error> {
        if config.options.masters.is_empty() {
            return Err(Error::Setup("no master is named".to_owned()));
        }

        let mut channels = Vec::new();
        for master in &config.options.masters {
            let connector = Connector::new(master, config)
                .map_err(|error| Error::Setup(format!("{master}: {error}")))?;
            channels.push(MasterChannel {
                channel: watch::Sender::new(connector.connect()),
                connector,
            });
        }

        let masters = Masters {
            // Clients begin at different masters, so that they share the load.
            current: Arc::new(AtomicUsize::new(rand::rng().random_range(0..channels.len()))),
            channels: channels.into(),
            timeout: config.options.deadline.min(TIMEOUT_MAX),
            is_callers_timeout: false,
            attempt_limit: Duration::MAX,
            request_id: None,
            may_be_resend: false,
            token: config.token.clone(),
        };
        Ok(Self { masters: Arc::new(masters) })
    }

    /// A client on the same connections, whose calls have this timeout.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let timeout = timeout.min(TIMEOUT_MAX);
        let masters =
            Masters { timeout, is_callers_timeout: true, ..Masters::clone(&self.masters) };
        Self { masters: Arc::new(masters) }
    }

    /// A client on the same connections for one write, which has this id; a random one if it is
    /// empty. After [`Error::OutcomeUnknown`], or after dropping the write's future, send it again
    /// to learn the outcome. A write with the caller's id that gets no master's decision has an
    /// unknown outcome, even if this call sent nothing.
    ///
    /// # Errors
    /// [`Error::Setup`] unless the id is printable ASCII.
    pub fn with_request_id(&self, id: &str) -> Result<Self, Error> {
        if !id.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            return Err(Error::Setup("a request id must be printable ASCII".to_owned()));
        }

        let request_id = if id.is_empty() { None } else { id.parse().ok() };
        let may_be_resend = !id.is_empty();
        let masters = Masters { request_id, may_be_resend, ..Masters::clone(&self.masters) };
        Ok(Self { masters: Arc::new(masters) })
    }

    /// As [`Client::with_request_id`], with an id from [`random_id`].
    pub(crate) fn with_own_request_id(&self, id: &str) -> Self {
        let request_id = id.parse().ok();
        let masters = Masters { request_id, may_be_resend: false, ..Masters::clone(&self.masters) };
        Self { masters: Arc::new(masters) }
    }
}

pub(crate) fn random_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}

impl Masters {
    fn master(&self, number: usize) -> &MasterChannel {
        &self.channels[number % self.channels.len()]
    }

    /// The channel in use, and its number for [`Masters::fail_over`].
    pub(crate) fn channel(&self) -> (usize, Channel) {
        let current = self.current.load(Ordering::Relaxed);
        (current, self.master(current).channel.borrow().clone())
    }

    /// The same connections, with attempts that are short enough for a lease.
    pub(crate) fn for_lease(&self) -> Self {
        // A timeout too short for any round trip says nothing about the master.
        let attempt_limit = (self.timeout / LEASE_ATTEMPTS).clamp(PAUSE_MAX, SILENCE_LIMIT);
        Self { attempt_limit, ..self.clone() }
    }

    /// Waits for a master's response, unless another call finds that master silent in the meantime.
    pub(crate) async fn unless_silent<T>(
        &self,
        number: usize,
        response: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let mut channel = self.master(number).channel.subscribe();
        tokio::select! {
            biased;
            response = response => response,
            _ = channel.changed() => Err(Status::unavailable(NO_RESPONSE)),
        }
    }

    /// Switches to the next master after a failure of this one, unless another call has done so.
    pub(crate) fn fail_over(&self, number: usize) {
        // Losing the race means that another call has moved on.
        let _ =
            self.current.compare_exchange(number, number + 1, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Replaces a connection whose certificate may have expired, so that the files are read again.
    /// Returns whether it did.
    pub(crate) fn renew_identity(&self, number: usize, status: &Status) -> bool {
        let master = self.master(number);
        let may_be_renewed = status.code() == Code::Unauthenticated
            && self.token.is_none()
            && master.connector.certificates.has_files();
        if may_be_renewed {
            master.reconnect();
        }
        may_be_renewed
    }

    /// The deadline of a call that begins now.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    fn timeout_error(&self, message: String) -> Error {
        if self.is_callers_timeout { Error::TimedOut(message) } else { Error::Unreachable(message) }
    }

    /// A request with the bearer token.
    pub(crate) fn request<M>(&self, message: M) -> Result<Request<M>, Status> {
        let mut request = Request::new(message);
        let token = match &self.token {
            None => return Ok(request),
            Some(Token::Text(token)) => token.clone(),
            Some(Token::File(path)) => crate::text_file::read_text(path)
                .map_err(|error| Status::unauthenticated(format!("{}: {error}", path.display())))?,
        };

        let value = format!("Bearer {}", token.trim())
            .parse()
            .map_err(|_| Status::unauthenticated("the token must be one line"))?;
        request.metadata_mut().insert("authorization", value);
        Ok(request)
    }

    /// Makes a call, at other masters too while that is safe and there is time.
    pub(crate) async fn call<M, T, F>(
        &self,
        retry: RetryPolicy,
        message: M,
        send: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Error>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        // An earlier call with the caller's id may have been applied, whatever this one does.
        let may_be_resend = self.may_be_resend && retry == RetryPolicy::WithId;
        let undecided = |error: Error| match error {
            Error::OutcomeUnknown(_) => error,
            _ if may_be_resend => Error::OutcomeUnknown(error.to_string()),
            _ => error,
        };
        if self.timeout.is_zero() {
            let error = self.timeout_error("the timeout passed before the call".to_owned());
            return Err(undecided(error));
        }

        let deadline = self.deadline();
        let mut backoff = Backoff::of(self);
        let template = self.request(()).map_err(|status| undecided(status.into()))?;
        let id = self
            .request_id
            .clone()
            .unwrap_or_else(|| random_id().parse().expect("digits are ASCII"));
        let mut limit = self.attempt_limit;
        let mut attempts = Attempts::default();
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let (number, channel) = self.channel();
            let delivery = Delivery::default();
            let mut request = Request::new(message.clone());
            *request.metadata_mut() = template.metadata().clone();
            request.extensions_mut().insert(delivery.clone());
            request.set_timeout(left);
            if retry == RetryPolicy::WithId {
                request.metadata_mut().insert("idempotency-key", id.clone());
            }

            let mut status = match timeout(left.min(limit), send(channel, request)).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => status,
                Err(elapsed) => {
                    // The attempt's own limit has passed, not the call's deadline.
                    if limit < left {
                        self.master(number).reconnect();
                        attempts.timeouts += 1;
                        if attempts.timeouts.is_multiple_of(self.channels.len()) {
                            limit *= 2;
                        }
                    }
                    no_response(elapsed)
                }
            };

            // A refused certificate is read again, but not twice in a row.
            attempts.has_just_renewed =
                !attempts.has_just_renewed && self.renew_identity(number, &status);
            if attempts.has_just_renewed {
                continue;
            }

            if is_from_transport(&status) && delivery.withdraw() {
                let not_applied = AsciiMetadataValue::from_static("no");
                status.metadata_mut().insert("trireme-applied", not_applied);
            } else {
                attempts.was_sent = true;
            }

            // Fail over even if this call cannot be repeated: the next one must not wait for the
            // same master.
            if is_transient(&status) || is_outcome_open(&status) {
                self.fail_over(number);
                attempts.may_be_applied |=
                    retry == RetryPolicy::WithId && !was_not_applied(&status);
            } else if attempts.may_be_applied && is_inconclusive(&status) {
                return Err(attempts.error(status, self));
            }

            let status = repeatable(retry, status)?;
            if !attempts.may_be_applied {
                backoff.check_trust(&status).map_err(undecided)?;
            }
            let pause = backoff.next();
            if Instant::now() + pause >= deadline {
                return Err(undecided(attempts.error(status, self)));
            }
            tokio::time::sleep(pause).await;
        }
    }
}

/// The status of an attempt that timed out. Its source marks it as the transport's.
fn no_response(elapsed: Elapsed) -> Status {
    let mut status = Status::unavailable(NO_RESPONSE);
    status.set_source(Arc::new(elapsed));
    status
}

/// How far the attempts of one call got, which decides its error.
#[derive(Default)]
struct Attempts {
    timeouts: usize,
    was_sent: bool,
    may_be_applied: bool,
    has_just_renewed: bool,
}

impl Attempts {
    fn error(&self, last: Status, masters: &Masters) -> Error {
        let message = last.message().to_owned();
        if self.may_be_applied {
            Error::OutcomeUnknown(message)
        } else if !self.was_sent {
            Error::Unreachable(message)
        } else if is_from_transport(&last) {
            masters.timeout_error(message)
        } else {
            Error::Refused(Box::new(last))
        }
    }
}

/// Whether a status comes from this side of the connection, and not from a master.
fn is_from_transport(status: &Status) -> bool {
    std::error::Error::source(status).is_some()
}

/// Whether a deadline passed inside the cluster, or a master did not learn the outcome.
fn is_outcome_open(status: &Status) -> bool {
    matches!(status.code(), Code::DeadlineExceeded | Code::Unknown | Code::Cancelled)
}

/// Whether a master may say this before it looks up the request id, so that it tells nothing about
/// an earlier attempt.
fn is_inconclusive(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unauthenticated | Code::PermissionDenied | Code::Unimplemented | Code::Internal
    )
}

/// The status when the call may be repeated; otherwise the error for the caller.
fn repeatable(retry: RetryPolicy, status: Status) -> Result<Status, Error> {
    let may_pass =
        is_transient(&status) || (retry == RetryPolicy::WithId && is_outcome_open(&status));
    if retry == RetryPolicy::IfNotApplied
        && (may_pass || is_outcome_open(&status))
        && !was_not_applied(&status)
    {
        return Err(Error::OutcomeUnknown(status.message().to_owned()));
    }
    if may_pass { Ok(status) } else { Err(status.into()) }
}

/// How long to wait before the next attempt: not at all until every master has had its turn.
pub(crate) struct Backoff {
    masters: usize,
    attempts: usize,
    /// How many certificates were rejected since a master was last reached.
    rejected_certificates: usize,
}

impl Backoff {
    pub(crate) fn new(masters: usize) -> Self {
        Self { masters, attempts: 0, rejected_certificates: 0 }
    }

    pub(crate) fn of(masters: &Masters) -> Self {
        Self::new(masters.channels.len())
    }

    /// Fails when as many certificates were rejected as there are masters, so that one master with
    /// a bad certificate fails no call.
    pub(crate) fn check_trust(&mut self, status: &Status) -> Result<(), Error> {
        if is_untrusted(status) {
            self.rejected_certificates += 1;
        } else if !is_connect_failure(status) {
            self.rejected_certificates = 0;
        }
        if self.rejected_certificates >= self.masters {
            return Err(Error::UntrustedServer(status.message().to_owned()));
        }
        Ok(())
    }

    pub(crate) fn next(&mut self) -> Duration {
        self.attempts += 1;
        if !self.attempts.is_multiple_of(self.masters) {
            return Duration::ZERO;
        }

        let rounds = u32::try_from(self.attempts / self.masters).unwrap_or(u32::MAX);
        let longest = PAUSE_MIN.saturating_mul(1 << rounds.min(5)).min(PAUSE_MAX);
        // Jitter keeps the clients of a dead master from all returning at once.
        rand::rng().random_range(longest / 2..=longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_master_has_its_turn_before_anybody_waits() {
        let mut backoff = Backoff::new(3);
        let waits: Vec<bool> = (0..9).map(|_| backoff.next() > Duration::ZERO).collect();
        assert_eq!(waits, [false, false, true, false, false, true, false, false, true]);
        let mut backoff = Backoff::new(1);
        assert!((0..50).all(|_| backoff.next() <= PAUSE_MAX));
    }

    #[test]
    fn a_write_is_repeated_only_when_it_was_not_applied() {
        #[derive(Debug, PartialEq)]
        enum Then {
            Repeated,
            Refused,
            Unknown,
        }
        let then = |repeat, status: &Status| match repeatable(repeat, status.clone()) {
            Ok(_) => Then::Repeated,
            Err(Error::OutcomeUnknown(_)) => Then::Unknown,
            Err(_) => Then::Refused,
        };
        let check = |code, says_no: bool, write, read| {
            let mut status = Status::new(code, "");
            if says_no {
                status.metadata_mut().insert("trireme-applied", "no".parse().unwrap());
            }
            let found =
                (then(RetryPolicy::IfNotApplied, &status), then(RetryPolicy::Always, &status));
            assert_eq!(found, (write, read), "{status:?}");
        };
        check(Code::Unavailable, true, Then::Repeated, Then::Repeated);
        check(Code::Unavailable, false, Then::Unknown, Then::Repeated);
        check(Code::ResourceExhausted, true, Then::Repeated, Then::Repeated);
        check(Code::DeadlineExceeded, true, Then::Refused, Then::Refused);
        check(Code::DeadlineExceeded, false, Then::Unknown, Then::Refused);
        check(Code::Unknown, false, Then::Unknown, Then::Refused);
        check(Code::InvalidArgument, true, Then::Refused, Then::Refused);
        check(Code::FailedPrecondition, false, Then::Refused, Then::Refused);
    }

    #[tokio::test]
    async fn a_setup_that_makes_no_sense_is_refused_at_once() {
        let options = |masters: &[&str]| Options {
            masters: masters.iter().map(|m| (*m).to_owned()).collect(),
            tls: None,
            deadline: Duration::from_secs(1),
        };
        assert!(matches!(Client::new(&options(&[])), Err(Error::Setup(_))));
        assert!(matches!(Client::new(&options(&["not an address"])), Err(Error::Setup(_))));
        assert!(Client::new(&options(&["127.0.0.1:1"])).is_ok());
    }

    #[tokio::test]
    async fn a_timeout_sends_the_next_call_to_another_master() {
        let masters = ["127.0.0.1:1", "127.0.0.1:2"].map(str::to_owned).to_vec();
        let client =
            Client::new(&Options { masters, tls: None, deadline: Duration::from_millis(10) })
                .unwrap();
        for (code, moves) in
            [(None, 1), (Some(Code::DeadlineExceeded), 1), (Some(Code::NotFound), 0)]
        {
            let before = client.masters.channel().0;
            let send = |_, _| async move {
                let Some(code) = code else { return std::future::pending().await };
                Err::<Response<()>, _>(Status::new(code, ""))
            };
            client.masters.call(RetryPolicy::IfNotApplied, (), send).await.unwrap_err();
            assert_eq!(client.masters.channel().0, before + moves, "{code:?}");
        }
    }

    #[tokio::test]
    async fn every_attempt_of_a_write_has_the_same_id() {
        let masters = vec!["127.0.0.1:1".to_owned()];
        let client =
            Client::new(&Options { masters, tls: None, deadline: Duration::from_secs(60) })
                .unwrap();
        for (failures, expected, is_unknown) in [
            (&[Code::Unavailable, Code::DeadlineExceeded][..], &[true, true, true][..], false),
            (&[Code::Unimplemented], &[true], false),
            (&[Code::Unavailable, Code::Unimplemented], &[true, true], true),
        ] {
            let ids = std::cell::RefCell::new(Vec::new());
            let send = |_, request: Request<()>| {
                let failure = failures.get(ids.borrow().len());
                ids.borrow_mut().push(request.metadata().get("idempotency-key").cloned());
                std::future::ready(
                    failure.map_or(Ok(Response::new(())), |code| Err(Status::new(*code, ""))),
                )
            };
            let outcome = client.masters.call(RetryPolicy::WithId, (), send).await;
            let ids = ids.into_inner();
            let has_first_id: Vec<bool> =
                ids.iter().map(|id| id.is_some() && *id == ids[0]).collect();
            assert_eq!(
                (&has_first_id[..], matches!(outcome, Err(Error::OutcomeUnknown(_)))),
                (expected, is_unknown)
            );
        }
    }

    #[tokio::test]
    async fn a_write_without_a_connection_was_never_sent() {
        // A proxy that accepts the connection, and never opens the tunnel.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = silent.local_addr().unwrap().to_string();
        let options = Options {
            masters: vec![address.clone()],
            tls: None,
            deadline: Duration::from_millis(50),
        };
        let client = Config { proxy_url: Some(format!("http://{address}")), ..options.into() }
            .connect()
            .unwrap();
        assert!(matches!(client.put("a", "").await, Err(Error::Unreachable(_))));
        assert!(matches!(
            client.with_timeout(Duration::ZERO).put("a", "").await,
            Err(Error::TimedOut(_))
        ));
        assert!(matches!(
            client.with_request_id("mine").unwrap().put("a", "").await,
            Err(Error::OutcomeUnknown(_))
        ));
        assert!(matches!(client.with_request_id("é"), Err(Error::Setup(_))));
    }

    #[tokio::test]
    async fn only_the_callers_own_timeout_is_timed_out() {
        let deadline = Duration::from_millis(10);
        let client =
            Client::new(&Options { masters: vec!["127.0.0.1:1".to_owned()], tls: None, deadline })
                .unwrap();
        let unanswered = |_, request: Request<()>| {
            assert!(request.extensions().get::<Delivery>().unwrap().begin());
            std::future::pending::<Result<Response<()>, Status>>()
        };
        let read =
            async |client: &Client| client.masters.call(RetryPolicy::Always, (), unanswered).await;
        assert!(matches!(read(&client).await, Err(Error::Unreachable(_))));
        assert!(matches!(read(&client.with_timeout(deadline)).await, Err(Error::TimedOut(_))));

        let endless = client.with_timeout(Duration::MAX);
        endless
            .masters
            .call(RetryPolicy::Always, (), |_, _| async { Ok(Response::new(())) })
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn a_master_that_moved_on_is_left_once() {
        let masters = ["127.0.0.1:1", "127.0.0.1:2"].map(str::to_owned).to_vec();
        let client =
            Client::new(&Options { masters, tls: None, deadline: Duration::from_secs(1) }).unwrap();
        let (number, _) = client.masters.channel();
        client.masters.fail_over(number);
        client.masters.fail_over(number);
        assert_eq!(client.masters.channel().0, number + 1);
    }
}
