//! The token of an open watch: the watch ends when a new request with that token would be refused.
//! kube-apiserver lets it run on.
//!
//! The token's [`Validity`] is compared with the latest state after each message is made, and
//! before it is sent. That state is at least as new as the message, so no change that follows a
//! deletion is delivered. An idle watch is woken by a change of its own objects, or at the expiry.
//!
//! The watch ends as at its timeout, without an error. A client whose token was renewed resumes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{self, BoxFuture};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use http::Extensions;
use raft_state::store::Cursor;

use super::bearer_token;
use super::token_check::{TokenCheck, TokenError};
use super::validity::{EXTERNAL_RECHECK_US, Validity};
use crate::authorization::read_barrier::ReadBarrier;
use crate::{Api, Identity};

/// How long a watch's messages wait for the token webhook: enough for its three attempts.
const CHECK_LIMIT: Duration = Duration::from_secs(2);

/// A request extension: the token that authenticated the request's sender.
#[derive(Clone)]
pub(super) struct AcceptedToken(pub(super) Arc<str>);

/// The token with which a watch was opened.
#[derive(Clone)]
pub struct WatchToken {
    api: Arc<Api>,
    token: Arc<str>,
}

/// What a watch knows about its token.
struct Tracker {
    watch: WatchToken,
    /// The result of the first check.
    bearer: Option<Identity>,
    validity: Validity,
}

impl WatchToken {
    /// The token of an authenticated request; `None` if it has other credentials.
    pub fn of(api: &Arc<Api>, request: &Extensions) -> Option<Self> {
        let AcceptedToken(token) = request.get()?;
        Some(Self { api: api.clone(), token: token.clone() })
    }

    /// Passes on a watch's messages for as long as the token is valid.
    pub fn guard<T: Send + 'static>(
        self,
        messages: BoxStream<'static, T>,
    ) -> BoxStream<'static, T> {
        let unchecked = Validity { until_us: Some(i64::MIN), ..Validity::default() };
        let tracker = Tracker { watch: self, bearer: None, validity: unchecked };
        let start = (tracker, messages, future::ready(()).boxed());
        let guarded = stream::unfold(start, |(mut tracker, mut messages, mut doubt)| async move {
            loop {
                tokio::select! {
                    biased;
                    message = messages.next() => {
                        let message = message?;
                        return tracker.is_valid().await.then_some((message, (tracker, messages, doubt)));
                    }
                    () = &mut doubt => doubt = tracker.next_doubt().await?,
                }
            }
        });
        guarded.boxed()
    }
}

impl Tracker {
    async fn is_valid(&mut self) -> bool {
        let api = &self.watch.api;
        let holds = self.validity.holds(&api.store.snapshot(), api.now_us());
        holds || self.authenticate().await
    }

    /// Authenticates the token again. Boxed, because most watches are idle most of the time.
    fn authenticate(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let WatchToken { api, token } = &self.watch;
            // The request has waited for the barrier, and this member's state never goes back.
            let mut barrier = ReadBarrier::passed(Instant::now() + CHECK_LIMIT);
            let mut check = TokenCheck::new(api, token, &[], &mut barrier);
            match bearer_token::authenticate_check(&mut check).await {
                Ok((identity, _)) => {
                    self.validity = check.validity;
                    // The watch was authorized for its first user and groups.
                    let first = self.bearer.get_or_insert_with(|| identity.clone());
                    first.user == identity.user && first.groups == identity.groups
                }
                // An outage of the webhook says nothing about the token.
                Err(TokenError::WebhookFailed(_)) => {
                    self.validity.until_us = Some(api.now_us() + EXTERNAL_RECHECK_US);
                    true
                }
                Err(why) => {
                    tracing::debug!(%why, "a watch ends with its token");
                    false
                }
            }
        })
    }

    /// A wait for the next moment at which the token may have ended; `None` if it has.
    async fn next_doubt(&mut self) -> Option<BoxFuture<'static, ()>> {
        // Read before the check, so that the cursors miss no change after it.
        let revision = self.watch.api.store.snapshot().revision();
        if !self.is_valid().await {
            return None;
        }

        let api = &self.watch.api;
        let mut waits = vec![future::pending().boxed()];
        if let Some(until_us) = self.validity.until_us {
            let left_us = u64::try_from(until_us.saturating_sub(api.now_us())).unwrap_or(0);
            waits.push(tokio::time::sleep(Duration::from_micros(left_us)).boxed());
        }
        for object in &self.validity.objects {
            waits.push(first_event(api.store.watch(&object.key, revision).ok()?).boxed());
        }
        Some(future::select_all(waits).map(drop).boxed())
    }
}

/// Waits for an event, or for the cursor's failure.
async fn first_event(mut cursor: Box<dyn Cursor>) {
    while cursor.next(1).await.is_ok_and(|batch| batch.events.is_empty()) {}
}
