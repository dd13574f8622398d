//! Connections to the masters, failover between them, and the retry policy of calls.

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rand::Rng;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Request, Response, Status};

use crate::Error;
use crate::error::{is_transient, was_not_applied};

/// A master that does not accept within this is passed over.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// The kernel accepts connections for a master that is frozen. Masters give a handshake as long.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// A connection on which nothing has been heard for so long is asked, and given up when it stays silent.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// The first pause once every master has failed; doubles with each round.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The longest pause: an election takes less.
const PAUSE_MAX: Duration = Duration::from_millis(320);
/// The largest answer: an entry, or a message of a stream.
pub(crate) const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Whom to speak to, and as whom.
#[derive(Clone, Debug)]
pub struct Options {
    /// `host:port` of each master's API port, or of a front door.
    pub masters: Vec<String>,
    /// Certificates; `None` for a store-only server that listens in plain text.
    pub tls: Option<Tls>,
    /// How long a call may take, with everything that is tried again. Watches and backups have no limit.
    pub deadline: Duration,
}

/// Certificates, PEM.
#[derive(Clone, Debug)]
pub struct Tls {
    /// The cluster's authority.
    pub ca_pem: String,
    /// The client's certificate; empty for a client with a token.
    pub cert_pem: String,
    /// Its key.
    pub key_pem: String,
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

#[derive(Debug)]
pub(crate) struct Masters {
    channels: Vec<Channel>,
    /// Which of them is in use; counts up, modulo their number.
    current: AtomicUsize,
    deadline: Duration,
    token: Option<Token>,
}

/// How far a call may go in trying again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// It changes nothing.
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
        Self::with_token(options, None)
    }

    pub(crate) fn with_token(options: &Options, token: Option<Token>) -> Result<Self, Error> {
        if options.masters.is_empty() {
            return Err(Error::Setup("no master is named".to_owned()));
        }
        let channels = options.masters.iter().map(|master| channel(master, options.tls.as_ref()));
        let channels = channels.collect::<Result<Vec<_>, _>>()?;
        // Clients begin at different masters, so that they share the load.
        let current = AtomicUsize::new(rand::rng().random_range(0..channels.len()));
        Ok(Self { masters: Arc::new(Masters { channels, current, deadline: options.deadline, token }) })
    }
}

fn channel(master: &str, tls: Option<&Tls>) -> Result<Channel, Error> {
    let setup = |error: tonic::transport::Error| {
        let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}")).unwrap_or_default();
        Error::Setup(format!("{master}: {error}{cause}"))
    };
    let scheme = if tls.is_some() { "https" } else { "http" };
    let mut endpoint = Endpoint::from_shared(format!("{scheme}://{master}")).map_err(setup)?;
    if let Some(tls) = tls {
        let mut config =
            ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&tls.ca_pem)).timeout(HANDSHAKE_LIMIT);
        if !tls.cert_pem.is_empty() || !tls.key_pem.is_empty() {
            config = config.identity(Identity::from_pem(&tls.cert_pem, &tls.key_pem));
        }
        endpoint = endpoint.tls_config(config).map_err(setup)?;
    }
    Ok(endpoint
        .connect_timeout(CONNECT_LIMIT)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(8 << 20)
        .connect_lazy())
}

impl Masters {
    /// The channel in use, and its number for [`Masters::fail_over`].
    pub(crate) fn channel(&self) -> (usize, Channel) {
        let current = self.current.load(Ordering::Relaxed);
        (current, self.channels[current % self.channels.len()].clone())
    }

    /// Switches to the next master after a failure of this one, unless another call has done so.
    pub(crate) fn fail_over(&self, number: usize) {
        // Losing the race means that another call has moved on.
        let _ = self.current.compare_exchange(number, number + 1, Ordering::Relaxed, Ordering::Relaxed);
    }

    pub(crate) fn until(&self) -> Instant {
        Instant::now() + self.deadline
    }

    /// A request with the bearer token.
    pub(crate) fn request<M>(&self, message: M) -> Result<Request<M>, Status> {
        let mut request = Request::new(message);
        let token = match &self.token {
            None => return Ok(request),
            Some(Token::Text(token)) => token.clone(),
            Some(Token::File(path)) => std::fs::read_to_string(path)
                .map_err(|error| Status::unauthenticated(format!("{}: {error}", path.display())))?,
        };
        let value = format!("Bearer {}", token.trim()).parse();
        request
            .metadata_mut()
            .insert("authorization", value.map_err(|_| Status::unauthenticated("the token must be one line"))?);
        Ok(request)
    }

    /// Makes a call, at other masters too while that is safe and there is time.
    pub(crate) async fn call<M, T, F>(
        &self,
        mut retry: RetryPolicy,
        message: M,
        send: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Error>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let until = self.until();
        let mut backoff = Backoff::new(self.channels.len());
        let template = self.request(())?;
        let id: AsciiMetadataValue = format!("{:032x}", rand::random::<u128>()).parse().expect("digits are ASCII");
        let mut may_be_applied = false;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            let (number, channel) = self.channel();
            let mut request = Request::new(message.clone());
            *request.metadata_mut() = template.metadata().clone();
            request.set_timeout(left);
            if retry == RetryPolicy::WithId {
                request.metadata_mut().insert("idempotency-key", id.clone());
                // Masters of earlier releases would ignore the id, but they refuse gzip. A message need not use the encoding.
                request.metadata_mut().insert("grpc-encoding", AsciiMetadataValue::from_static("gzip"));
            }
            let status = match tokio::time::timeout(left, send(channel, request)).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => status,
                Err(_) => {
                    self.fail_over(number);
                    return Err(out_of_time(retry, "it has not answered".to_owned()));
                }
            };
            // Also when this call cannot be repeated: the next one must not wait for the same master.
            if is_transient(&status) || is_outcome_open(&status) {
                self.fail_over(number);
                may_be_applied |= retry == RetryPolicy::WithId && !was_not_applied(&status);
            } else if may_be_applied && is_inconclusive(&status) {
                return Err(Error::OutcomeUnknown(status.message().to_owned()));
            } else if retry == RetryPolicy::WithId && status.code() == Code::Unimplemented {
                retry = RetryPolicy::IfNotApplied;
                continue;
            }
            let status = repeatable(retry, status)?;
            let pause = backoff.next();
            if Instant::now() + pause >= until {
                return Err(match status.source_is_transport() {
                    _ if may_be_applied => Error::OutcomeUnknown(status.message().to_owned()),
                    true => Error::Unreachable(status.message().to_owned()),
                    false => Error::Refused(Box::new(status)),
                });
            }
            tokio::time::sleep(pause).await;
        }
    }
}

/// Whether a status comes from this side of the connection.
trait Origin {
    fn source_is_transport(&self) -> bool;
}

impl Origin for Status {
    fn source_is_transport(&self) -> bool {
        std::error::Error::source(self).is_some()
    }
}

fn out_of_time(retry: RetryPolicy, what: String) -> Error {
    match retry {
        RetryPolicy::Always => Error::Unreachable(what),
        RetryPolicy::IfNotApplied | RetryPolicy::WithId => Error::OutcomeUnknown(what),
    }
}

/// Whether a deadline passed inside the cluster, or a master did not learn the outcome.
fn is_outcome_open(status: &Status) -> bool {
    matches!(status.code(), Code::DeadlineExceeded | Code::Unknown | Code::Cancelled)
}

/// Whether a master may say this before it looks up the request id, so that it tells nothing about an earlier attempt.
fn is_inconclusive(status: &Status) -> bool {
    matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied | Code::Unimplemented | Code::Internal)
}

/// The status when the call may be repeated; otherwise the error for the caller.
fn repeatable(retry: RetryPolicy, status: Status) -> Result<Status, Error> {
    let passes = is_transient(&status) || (retry == RetryPolicy::WithId && is_outcome_open(&status));
    if retry == RetryPolicy::IfNotApplied && (passes || is_outcome_open(&status)) && !was_not_applied(&status) {
        return Err(Error::OutcomeUnknown(status.message().to_owned()));
    }
    if passes { Ok(status) } else { Err(status.into()) }
}

/// How long to wait before the next attempt: not at all until every master has had its turn.
pub(crate) struct Backoff {
    masters: usize,
    attempts: usize,
}

impl Backoff {
    pub(crate) fn new(masters: usize) -> Self {
        Self { masters, attempts: 0 }
    }

    pub(crate) fn of(masters: &Masters) -> Self {
        Self::new(masters.channels.len())
    }

    pub(crate) fn next(&mut self) -> Duration {
        self.attempts += 1;
        if !self.attempts.is_multiple_of(self.masters) {
            return Duration::ZERO;
        }
        let rounds = u32::try_from(self.attempts / self.masters).unwrap_or(u32::MAX);
        let longest = PAUSE_MIN.saturating_mul(1 << rounds.min(5)).min(PAUSE_MAX);
        // Spread, so that clients of a dead master do not come back together.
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
            let found = (then(RetryPolicy::IfNotApplied, &status), then(RetryPolicy::Always, &status));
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
        let client = Client::new(&Options { masters, tls: None, deadline: Duration::from_millis(10) }).unwrap();
        for (code, moves) in [(None, 1), (Some(Code::DeadlineExceeded), 1), (Some(Code::NotFound), 0)] {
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
    async fn a_write_keeps_its_id_and_drops_it_only_when_that_is_safe() {
        let masters = vec!["127.0.0.1:1".to_owned()];
        let client = Client::new(&Options { masters, tls: None, deadline: Duration::from_secs(60) }).unwrap();
        for (failures, expected, is_unknown) in [
            (&[Code::Unavailable, Code::DeadlineExceeded][..], &[true, true, true][..], false),
            (&[Code::Unimplemented], &[true, false], false),
            (&[Code::Unimplemented, Code::Unavailable], &[true, false], true),
            (&[Code::Unavailable, Code::Unimplemented], &[true, true], true),
        ] {
            let ids = std::cell::RefCell::new(Vec::new());
            let send = |_, request: Request<()>| {
                let failure = failures.get(ids.borrow().len());
                ids.borrow_mut().push(request.metadata().get("idempotency-key").cloned());
                std::future::ready(failure.map_or(Ok(Response::new(())), |code| Err(Status::new(*code, ""))))
            };
            let outcome = client.masters.call(RetryPolicy::WithId, (), send).await;
            let ids = ids.into_inner();
            let has_first_id: Vec<bool> = ids.iter().map(|id| id.is_some() && *id == ids[0]).collect();
            assert_eq!((&has_first_id[..], matches!(outcome, Err(Error::OutcomeUnknown(_)))), (expected, is_unknown));
        }
    }

    #[tokio::test]
    async fn a_master_that_moved_on_is_left_once() {
        let masters = ["127.0.0.1:1", "127.0.0.1:2"].map(str::to_owned).to_vec();
        let client = Client::new(&Options { masters, tls: None, deadline: Duration::from_secs(1) }).unwrap();
        let (number, _) = client.masters.channel();
        client.masters.fail_over(number);
        client.masters.fail_over(number);
        assert_eq!(client.masters.channel().0, number + 1);
    }
}
