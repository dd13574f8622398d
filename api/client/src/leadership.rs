//! Leading an election for as long as a piece of work takes, through any number of losses.

use api_proto::v1;
use bytes::Bytes;
use tokio::time::sleep;
use tonic::Code;

use crate::masters::PAUSE_MAX;
use crate::{Client, Error, Session};

/// One leadership of [`Client::lead`].
#[derive(Clone, Debug)]
pub struct Leadership {
    token: u64,
    guard: v1::Compare,
}

impl Leadership {
    /// As [`crate::Lock::token`].
    pub fn token(&self) -> u64 {
        self.token
    }

    /// As [`crate::Lock::guard`].
    pub fn guard(&self) -> v1::Compare {
        self.guard.clone()
    }
}

impl Client {
    /// Campaigns, and runs `work` as the leader. When the leadership is lost, it drops the work,
    /// campaigns again, and starts the work again. It waits for the end of any outage.
    ///
    /// Work that ends while it still leads ends the call with its result, and the client resigns.
    /// The result of a deposed leader is dropped, such as [`Error::GuardFailed`]. Drop the future to
    /// resign.
    ///
    /// ```no_run
    /// # use api_client::{Client, Error, Leadership};
    /// # async fn control(_: &Client, _: Leadership) -> Result<(), Error> { Ok(()) }
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.lead("/controller", "host-1", 10, |leadership| control(&client, leadership)).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The error of `work`, or one that waiting cannot cure: a missing grant, an invalid argument,
    /// or wrong credentials.
    pub async fn lead<T, E, F>(
        &self,
        name: &str,
        value: impl Into<Bytes>,
        ttl_seconds: i64,
        mut work: impl FnMut(Leadership) -> F,
    ) -> Result<T, E>
    where
        E: From<Error>,
        F: Future<Output = Result<T, E>>,
    {
        let value = value.into();
        let mut candidacy = Candidacy::default();
        loop {
            let attempt = async {
                let session = candidacy.replace(self.session(ttl_seconds).await?);
                lead_once(session, name, value.clone(), &mut work).await
            };
            let attempt = Box::pin(attempt).await;
            match attempt {
                Ok(Some(result)) => {
                    candidacy.resign().await;
                    return result;
                }
                Ok(None) => tracing::warn!(name, "the leadership is lost; campaigning again"),
                Err(error) if is_permanent(&error) => return Err(error.into()),
                Err(error) => {
                    tracing::debug!(name, %error, "a campaign has failed");
                    sleep(PAUSE_MAX).await;
                }
            }
        }
    }
}

/// Returns `None` if the leadership was lost.
async fn lead_once<F: Future>(
    session: &Session,
    name: &str,
    value: Bytes,
    work: impl FnOnce(Leadership) -> F,
) -> Result<Option<F::Output>, Error> {
    let lock = session.campaign(name, value).await?;
    let leadership = Leadership { token: lock.token(), guard: lock.guard() };
    let work_and_check = async {
        let result = work(leadership).await;
        Ok(holds(&session.state.client, lock.guard()).await?.then_some(result))
    };
    tokio::select! {
        biased;
        () = lock.lost() => Ok(None),
        outcome = work_and_check => outcome,
    }
}

async fn holds(client: &Client, guard: v1::Compare) -> Result<bool, Error> {
    let txn = v1::TxnRequest { compares: vec![guard], ..Default::default() };
    loop {
        match client.txn(txn.clone()).await {
            Err(error) if !is_permanent(&error) => sleep(PAUSE_MAX).await,
            response => return Ok(response?.succeeded),
        }
    }
}

fn is_permanent(error: &Error) -> bool {
    matches!(error, Error::UntrustedServer(_) | Error::Setup(_))
        || matches!(
            error.code(),
            Some(Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument)
        )
}

/// The session of the latest campaign. It is closed when it is replaced or dropped.
#[derive(Default)]
struct Candidacy(Option<Session>);

impl Candidacy {
    /// The old session is kept until now, when a master is known to answer: after an outage its
    /// lease has the full time again, and its key would be ahead of the new one.
    fn replace(&mut self, session: Session) -> &Session {
        self.close_in_background();
        self.0.insert(session)
    }

    async fn resign(&mut self) {
        if let Some(session) = &self.0 {
            Box::pin(session.close()).await;
        }
        self.0 = None;
    }

    fn close_in_background(&mut self) {
        if let Some(session) = self.0.take() {
            let runtime = session.state.runtime.clone();
            runtime.spawn(async move { session.close().await });
        }
    }
}

impl Drop for Candidacy {
    fn drop(&mut self) {
        self.close_in_background();
    }
}
