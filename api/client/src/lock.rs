//! Locks and campaigns. Each candidate puts a key below the name, and the oldest key holds the lock.

use std::sync::Arc;

use api_proto::v1;
use bytes::Bytes;
use tonic::Code;

use crate::masters::{PAUSE_MAX, random_id};
use crate::session::SessionState;
use crate::{Error, Session};

/// A held lock, or the leadership of an election. It lasts until it is released or dropped, or its session ends.
#[derive(Debug)]
#[must_use = "dropping a lock releases it"]
pub struct Lock {
    candidate: Candidate,
    token: u64,
}

/// A key in a lock's queue.
#[derive(Clone, Debug)]
struct Candidate {
    session: Arc<SessionState>,
    put: v1::PutOp,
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

impl Session {
    /// Waits for a lock. Drop the future to give up. Locks are not reentrant.
    ///
    /// ```no_run
    /// # async fn example(client: api_client::Client) -> Result<(), api_client::Error> {
    /// # async fn write_report(_token: u64) {}
    /// let session = client.session(10).await?;
    /// let lock = session.lock("/locks/report").await?;
    /// tokio::select! {
    ///     () = write_report(lock.token()) => lock.release().await,
    ///     () = session.ended() => Err(api_client::Error::SessionEnded),
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::SessionEnded`], [`Error::LockLost`], or a write's. The lock is then not held.
    pub async fn lock(&self, name: &str) -> Result<Lock, Error> {
        self.campaign(name, Bytes::new()).await
    }

    /// Waits to lead an election. Others see the value by [`crate::Client::observe`]. Release the result to resign.
    ///
    /// # Errors
    /// As [`Session::lock`].
    pub async fn campaign(&self, name: &str, value: impl Into<Bytes>) -> Result<Lock, Error> {
        let request_id = random_id();
        let key = format!("{name}/{:x}-{request_id}", self.lease()).into();
        let put = v1::PutOp { key, value: value.into(), lease: self.lease() };
        let candidate = Candidate { session: self.state.clone(), put, request_id, key_state: KeyState::Unknown };
        // The lock exists from here on, so that dropping this future removes the key.
        let mut lock = Lock { candidate, token: 0 };
        lock.token = self.state.while_alive(Box::pin(lock.candidate.acquire(name))).await??;
        Ok(lock)
    }
}

impl Candidate {
    async fn enqueue(&self) -> Result<u64, Error> {
        let then = vec![v1::Op { op: Some(v1::op::Op::Put(self.put.clone())) }];
        let client = self.session.client.with_request_id(&self.request_id)?;
        Ok(client.txn(v1::TxnRequest { then, ..Default::default() }).await?.revision)
    }

    async fn dequeue(&mut self) -> Result<(), Error> {
        if self.key_state == KeyState::Unknown {
            // The put could arrive after the deletion. Once its id has an outcome, it cannot be applied again.
            self.enqueue().await?;
            self.key_state = KeyState::Present;
        }
        self.session.client.delete(self.put.key.clone()).await?;
        self.key_state = KeyState::Absent;
        Ok(())
    }

    /// Returns the fencing token.
    async fn acquire(&mut self, name: &str) -> Result<u64, Error> {
        let revision = match self.enqueue().await {
            Ok(revision) => revision,
            Err(Error::OutcomeUnknown(cause)) => return Err(Error::TimedOut(cause)),
            Err(error) => {
                self.key_state = KeyState::Absent;
                if error.code() == Some(Code::NotFound) {
                    self.session.end();
                }
                return Err(error);
            }
        };
        self.key_state = KeyState::Present;

        let mut leaders = self.session.client.observe(name);
        loop {
            match leaders.next().await? {
                Some(leader) if leader.key == self.put.key => return Ok(leader.create_revision),
                Some(leader) if leader.create_revision < revision => {}
                _ => return Err(Error::LockLost),
            }
        }
    }
}

impl Lock {
    /// The fencing token: each later holder has a greater one.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// A condition for a transaction, which is true only while this lock is held.
    pub fn guard(&self) -> v1::Compare {
        v1::Compare {
            keys: Some(v1::KeyRange { start: self.candidate.put.key.clone(), end: None }),
            relation: v1::compare::Relation::Equal.into(),
            operand: Some(v1::compare::Operand::CreateRevision(self.token.cast_signed())),
        }
    }

    /// Releases the lock. The end of the session releases it too, and ends this call.
    ///
    /// # Errors
    /// A write's. The session then keeps trying in the background.
    pub async fn release(mut self) -> Result<(), Error> {
        let session = self.candidate.session.clone();
        session.while_alive(Box::pin(self.candidate.dequeue())).await.unwrap_or(Ok(()))
    }
}

impl Drop for Lock {
    /// A forgotten key would block its lock for as long as the session lives.
    fn drop(&mut self) {
        if self.candidate.key_state == KeyState::Absent {
            return;
        }
        let mut candidate = self.candidate.clone();
        self.candidate.session.runtime.spawn(async move {
            while candidate.session.is_alive() && candidate.dequeue().await.is_err() {
                tokio::time::sleep(PAUSE_MAX).await;
            }
        });
    }
}
