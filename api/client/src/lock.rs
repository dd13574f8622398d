//! Locks and campaigns. Each candidate puts a key below the name, and the oldest key holds the
//! lock.

use std::sync::{Arc, OnceLock};

use api_proto::v1;
use bytes::Bytes;
use tokio::sync::watch;
use tonic::Code;

use crate::masters::{PAUSE_MAX, random_id};
use crate::session::SessionState;
use crate::{Client, Error, Session, lock_queue, store_service};

/// A held lock, or the leadership of an election. It lasts until it is released, dropped or
/// [lost](Lock::lost).
#[derive(Debug)]
#[must_use = "dropping a lock releases it"]
pub struct Lock {
    candidate: Candidate,
    token: u64,
    /// The session that was started for this lock, and ends with it.
    own_session: Option<Session>,
    /// Closed by the task that watches the key. A watch takes one of the connection's streams, so
    /// it starts on demand.
    held: OnceLock<watch::Receiver<()>>,
}

/// A key in a lock's queue.
#[derive(Clone, Debug)]
struct Candidate {
    session: Arc<SessionState>,
    put: v1::PutOp,
    prefix: Bytes,
    /// The conditions of the put.
    compares: Vec<v1::Compare>,
    request_id: String,
    key_state: KeyState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyState {
    /// The put may still be on its way.
    Unknown,
    Present,
    Absent,
}

impl Client {
    /// Waits for a lock, which keeps a session of its own alive. Drop the future to give up. Locks
    /// are not reentrant.
    ///
    /// ```no_run
    /// # async fn example(client: api_client::Client) -> Result<(), api_client::Error> {
    /// # async fn write_report(_token: u64) {}
    /// let lock = client.lock("/locks/report", 10).await?;
    /// tokio::select! {
    ///     () = write_report(lock.token()) => lock.release().await,
    ///     () = lock.lost() => Err(api_client::Error::LockLost),
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::SessionEnded`], [`Error::LockLost`], or as [`Client::txn`]. The lock is then not
    /// held.
    pub async fn lock(&self, name: &str, ttl_seconds: i64) -> Result<Lock, Error> {
        self.campaign(name, Bytes::new(), ttl_seconds).await
    }

    /// As [`Client::lock`], but returns `None` at once if the lock is held.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn try_lock(&self, name: &str, ttl_seconds: i64) -> Result<Option<Lock>, Error> {
        Lock::owning(self.session(ttl_seconds).await?, name, Bytes::new()).try_acquire().await
    }

    /// As [`Client::lock`], to lead an election. Others see the value by [`Client::observe`].
    /// Release the result to resign.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn campaign(
        &self,
        name: &str,
        value: impl Into<Bytes>,
        ttl_seconds: i64,
    ) -> Result<Lock, Error> {
        Lock::owning(self.session(ttl_seconds).await?, name, value.into()).acquire().await
    }
}

impl Session {
    /// As [`Client::lock`], in this session. Keep the session: the lock is lost when that is
    /// dropped.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn lock(&self, name: &str) -> Result<Lock, Error> {
        self.campaign(name, Bytes::new()).await
    }

    /// As [`Client::try_lock`], in this session.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn try_lock(&self, name: &str) -> Result<Option<Lock>, Error> {
        Lock::new(self, name, Bytes::new()).try_acquire().await
    }

    /// As [`Client::campaign`], in this session.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn campaign(&self, name: &str, value: impl Into<Bytes>) -> Result<Lock, Error> {
        Lock::new(self, name, value.into()).acquire().await
    }
}

impl Candidate {
    async fn send_put(&self) -> Result<v1::TxnResponse, Error> {
        let then = vec![v1::Op { op: Some(v1::op::Op::Put(self.put.clone())) }];
        let client = self.session.client.with_own_request_id(&self.request_id);
        let txn = v1::TxnRequest { compares: self.compares.clone(), then, ..Default::default() };
        client.txn(txn).await
    }

    async fn dequeue(&mut self) -> Result<(), Error> {
        if self.key_state == KeyState::Unknown {
            // The put could arrive after the deletion. Once its id has an outcome, it cannot be
            // applied again.
            self.send_put().await?;
            self.key_state = KeyState::Present;
        }
        self.session.client.delete(self.put.key.clone()).await?;
        self.key_state = KeyState::Absent;
        Ok(())
    }

    /// Returns the key's revision, or `None` if a condition failed.
    async fn enqueue(&mut self) -> Result<Option<u64>, Error> {
        let outcome = self.session.while_alive(Box::pin(self.send_put())).await?;
        match outcome {
            Ok(response) if response.succeeded => {
                self.key_state = KeyState::Present;
                Ok(Some(response.revision))
            }
            Ok(_) => {
                self.key_state = KeyState::Absent;
                Ok(None)
            }
            Err(Error::OutcomeUnknown(cause)) => Err(Error::TimedOut(cause)),
            Err(error) if error.code() == Some(Code::NotFound) => {
                self.session.end(Some(error));
                Err(Error::SessionEnded)
            }
            Err(error) => {
                self.key_state = KeyState::Absent;
                Err(error)
            }
        }
    }
}

impl Lock {
    /// The lock exists before it is held, so that dropping the future that waits for it removes the
    /// key.
    fn new(session: &Session, name: &str, value: Bytes) -> Self {
        let request_id = random_id();
        let key = format!("{name}/{:x}-{request_id}", session.lease()).into();
        let candidate = Candidate {
            session: session.state.clone(),
            put: v1::PutOp { key, value, lease: session.lease() },
            prefix: format!("{name}/").into(),
            compares: Vec::new(),
            request_id,
            key_state: KeyState::Unknown,
        };
        Self { candidate, token: 0, own_session: None, held: OnceLock::new() }
    }

    fn owning(session: Session, name: &str, value: Bytes) -> Self {
        let mut lock = Self::new(&session, name, value);
        lock.own_session = Some(session);
        lock
    }

    async fn acquire(mut self) -> Result<Self, Error> {
        self.candidate.enqueue().await?;
        let Candidate { session, prefix, put, .. } = &self.candidate;
        let waiting = Box::pin(lock_queue::until_first(&session.client, prefix, &put.key));
        self.token = session.while_alive(waiting).await??;
        Ok(self)
    }

    /// Puts the key only into an empty queue, so that a failed try blocks no other client.
    async fn try_acquire(mut self) -> Result<Option<Self>, Error> {
        self.candidate.compares = vec![v1::Compare {
            keys: Some(store_service::prefix(self.candidate.prefix.clone())),
            relation: v1::compare::Relation::Equal.into(),
            operand: Some(v1::compare::Operand::Version(0)),
        }];
        let Some(revision) = self.candidate.enqueue().await? else { return Ok(None) };
        self.token = revision;
        Ok(Some(self))
    }

    /// Waits until the lock is lost: its session has ended or was dropped, or its key was deleted.
    /// A disconnection alone does not lose it. The key is watched from the first call on, and
    /// dropping the future loses nothing.
    pub async fn lost(&self) {
        let mut held = self.held.get_or_init(|| self.watch_key()).clone();
        let _ = self.candidate.session.while_alive(held.changed()).await;
    }

    fn watch_key(&self) -> watch::Receiver<()> {
        let (sender, held) = watch::channel(());
        let session = self.candidate.session.clone();
        let key = self.candidate.put.key.clone();
        let token = self.token;
        self.candidate.session.runtime.spawn(async move {
            let deleted = Box::pin(lock_queue::until_deleted(&session.client, &key, token));
            tokio::select! {
                _ = session.while_alive(deleted) => {}
                () = sender.closed() => {}
            }
        });
        held
    }

    /// The fencing token: each later holder has a greater one.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// A condition for a transaction, which is true only while this lock is held.
    pub fn guard(&self) -> v1::Compare {
        lock_queue::guard(&self.candidate.put.key, self.token)
    }

    /// Releases the lock. The end of the session releases it too, and ends this call.
    ///
    /// # Errors
    /// As [`Client::txn`]. The session then keeps trying in the background.
    pub async fn release(mut self) -> Result<(), Error> {
        let session = self.candidate.session.clone();
        session.while_alive(Box::pin(self.candidate.dequeue())).await.unwrap_or(Ok(()))
    }
}

impl Drop for Lock {
    /// A forgotten key would block its lock for as long as the session lives.
    fn drop(&mut self) {
        let own_session = self.own_session.take();
        if self.candidate.key_state == KeyState::Absent && own_session.is_none() {
            return;
        }

        let mut candidate = self.candidate.clone();
        self.candidate.session.runtime.spawn(async move {
            if let Some(session) = own_session {
                return session.close().await;
            }
            while candidate.session.is_alive() && candidate.dequeue().await.is_err() {
                tokio::time::sleep(PAUSE_MAX).await;
            }
        });
    }
}
