//! Sessions: leases that are renewed in the background. See docs/reference/client-libraries.md.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Code;

use crate::masters::PAUSE_MAX;
use crate::{Client, Error};

/// Two thirds of the TTL remain for a renewal to find a master that serves.
const RENEWALS_PER_TTL: u32 = 3;

/// A lease that a task renews. It ends one TTL after its last acknowledged renewal was sent, which
/// is before the lease can expire. Dropping it ends it too: its locks are lost, and its lease then
/// expires.
#[derive(Debug)]
pub struct Session {
    pub(crate) state: Arc<SessionState>,
}

/// What a session shares with its task and its locks.
#[derive(Debug)]
pub(crate) struct SessionState {
    pub(crate) client: Client,
    /// The runtime for cleaning up, because a lock may be dropped outside of one.
    pub(crate) runtime: Handle,
    lease: i64,
    ttl: Duration,
    /// Why the session has ended, or will have at its deadline.
    last_error: Mutex<Option<Error>>,
    /// When the session ends unless it is renewed. Once this has passed, it never moves ahead.
    deadline: watch::Sender<Instant>,
}

impl Client {
    /// Starts a session.
    ///
    /// # Errors
    /// As [`Client::grant_lease`].
    pub async fn session(&self, ttl_seconds: i64) -> Result<Session, Error> {
        let client = self.with_request_id("")?;
        let lease = client.grant_lease(ttl_seconds).await?;
        let ttl = Duration::from_secs(lease.ttl_seconds.unsigned_abs());

        // The grant may have spent more than a TTL on finding a master, so the deadline counts from
        // a renewal.
        let deadline = watch::Sender::new(Instant::now() + ttl);
        client.renew_lease(lease.id).await?;

        let state = Arc::new(SessionState {
            client,
            runtime: Handle::current(),
            lease: lease.id,
            ttl,
            last_error: Mutex::new(Some(unanswered())),
            deadline,
        });
        let session = Session { state: state.clone() };
        tokio::spawn(async move {
            let _ = state.while_alive(state.keep_alive()).await;
            if let Some(error) = state.last_error() {
                tracing::warn!(lease = state.lease, %error, "a session has ended");
            }
        });
        Ok(session)
    }
}

impl Session {
    /// The lease's id. Keys that are put with it are deleted after the session.
    pub fn lease(&self) -> i64 {
        self.state.lease
    }

    /// Whether the session has not ended. It reads the clock, so the answer is right even just
    /// after a pause of this process.
    pub fn is_alive(&self) -> bool {
        self.state.is_alive()
    }

    /// Waits for the end of the session.
    pub async fn ended(&self) {
        self.state.ended().await;
    }

    /// Why the session has ended: the failure of its last renewal. `None` while it is alive, and
    /// after [`Session::close`] has ended it.
    pub fn last_error(&self) -> Option<Error> {
        self.state.last_error()
    }

    /// Ends the session and revokes its lease, which releases its locks. It tries for one TTL, also
    /// if the session has ended: after an outage, the lease has its full time again.
    pub async fn close(&self) {
        let timeout = self.state.ttl.min(self.state.client.masters.timeout);
        let client = self.state.client.with_timeout(timeout);
        self.state.end(None);
        let _ = client.revoke_lease(self.lease()).await;
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.state.end(None);
    }
}

impl SessionState {
    fn remaining(&self) -> Duration {
        self.deadline.borrow().saturating_duration_since(Instant::now())
    }

    pub(crate) fn is_alive(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Ends the session, unless it has ended.
    pub(crate) fn end(&self, error: Option<Error>) {
        if self.is_alive() {
            self.set_last_error(error);
            self.deadline.send_replace(Instant::now());
        }
    }

    fn last_error(&self) -> Option<Error> {
        if self.is_alive() {
            return None;
        }
        self.last_error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set_last_error(&self, error: Option<Error>) {
        *self.last_error.lock().unwrap_or_else(PoisonError::into_inner) = error;
    }

    async fn ended(&self) {
        let mut deadline = self.deadline.subscribe();
        while self.is_alive() {
            let _ = tokio::time::timeout(self.remaining(), deadline.changed()).await;
        }
    }

    /// Runs a future, unless the session ends first.
    pub(crate) async fn while_alive<T>(&self, work: impl Future<Output = T>) -> Result<T, Error> {
        tokio::select! {
            biased;
            () = self.ended() => Err(Error::SessionEnded),
            output = work => if self.is_alive() { Ok(output) } else { Err(Error::SessionEnded) },
        }
    }

    async fn keep_alive(&self) {
        let ttl = self.ttl;
        loop {
            let renewed_at = *self.deadline.borrow() - ttl;
            sleep_until(renewed_at + ttl / RENEWALS_PER_TTL).await;

            let sent_at = Instant::now();
            match self.client.with_timeout(self.remaining()).renew_lease(self.lease).await {
                Ok(_) => self.extend(sent_at + ttl),
                Err(error) if error.code() == Some(Code::NotFound) => return self.end(Some(error)),
                Err(error) => {
                    self.set_last_error(Some(error));
                    sleep(PAUSE_MAX).await;
                }
            }
        }
    }

    /// A late acknowledgement does not revive the session.
    fn extend(&self, until: Instant) {
        self.deadline.send_modify(|deadline| {
            if Instant::now() < *deadline {
                *deadline = until;
                self.set_last_error(Some(unanswered()));
            }
        });
    }
}

/// The error of a session whose renewal has neither failed nor succeeded.
fn unanswered() -> Error {
    Error::TimedOut("the renewal was not answered".to_owned())
}
