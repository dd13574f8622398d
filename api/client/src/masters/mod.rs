//! The client: its options, and its calls to whichever master serves.

mod call;
mod connection;
mod failover;
mod liveness;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::Rng;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status};

pub(crate) use self::call::RetryPolicy;
pub(crate) use self::connection::Connection;
use self::failover::Failover;
use crate::channel::Connector;
use crate::error::{is_connect_failure, is_untrusted};
use crate::{Config, Error, Options, Token};

/// A year. The clock and gRPC's header cannot hold `Duration::MAX`.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// The first pause once every master has failed; doubles with each round.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The longest pause: an election takes less.
pub(crate) const PAUSE_MAX: Duration = Duration::from_millis(320);
/// The largest answer: an entry, or a message of a stream.
pub(crate) const ANSWER_BYTES_MAX: usize = 64 << 20;

/// The client. Clones share its connections.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) masters: Arc<Masters>,
}

/// The shared connections, and the options of calls.
#[derive(Clone, Debug)]
pub(crate) struct Masters {
    pub(crate) failover: Arc<Failover>,
    pub(crate) timeout: Duration,
    /// Whether the timeout comes from [`Client::with_timeout`]. Programs rely on
    /// [`Error::Unreachable`] after [`Options::deadline`].
    is_callers_timeout: bool,
    request_id: Option<AsciiMetadataValue>,
    /// Whether an earlier call may have had that id.
    may_be_resend: bool,
    token: Option<Token>,
}

impl Config {
    /// A client; it connects when it is first used.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn connect(&self) -> Result<Client, Error> {
        Client::from_config(self)
    }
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

        let mut connectors = Vec::new();
        for master in &config.options.masters {
            let connector = Connector::new(master, config)
                .map_err(|error| Error::Setup(format!("{master}: {error}")))?;
            connectors.push(connector);
        }

        let masters = Masters {
            failover: Failover::new(connectors),
            timeout: config.options.deadline.min(TIMEOUT_MAX),
            is_callers_timeout: false,
            request_id: None,
            may_be_resend: false,
            token: config.token.clone(),
        };
        Ok(Self { masters: Arc::new(masters) })
    }

    /// False once calls or watches have found no master with a leader for 2 s, and until one
    /// serves again. A client that is not used does not find out.
    pub fn has_master(&self) -> bool {
        self.masters.failover.has_master()
    }

    /// Waits until [`Client::has_master`] is false. It checks the master meanwhile.
    pub async fn wait_for_outage(&self) {
        self.masters.failover.wait_until_has_master(false).await;
    }

    /// Waits until [`Client::has_master`] is true. It searches for a master meanwhile.
    pub async fn wait_for_master(&self) {
        self.masters.failover.wait_until_has_master(true).await;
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

    /// A client for a further step of a call that has this deadline.
    pub(crate) fn until(&self, deadline: Instant) -> Self {
        let timeout = deadline.saturating_duration_since(Instant::now());
        Self { masters: Arc::new(Masters { timeout, ..Masters::clone(&self.masters) }) }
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
    /// Replaces a connection whose certificate may have expired, so that the files are read again.
    /// Returns whether it did.
    pub(crate) fn renew_identity(&self, connection: &Connection, status: &Status) -> bool {
        let may_be_renewed = status.code() == Code::Unauthenticated
            && self.token.is_none()
            && connection.connector.certificates.has_files();
        if may_be_renewed {
            self.failover.reconnect(connection);
        }
        may_be_renewed
    }

    /// The deadline of a call that begins now.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    pub(crate) fn request_id(&self) -> Option<&str> {
        self.request_id.as_ref()?.to_str().ok()
    }

    pub(crate) fn timeout_error(&self, message: String) -> Error {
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
        Self::new(masters.failover.masters())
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
