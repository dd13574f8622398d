//! The permit of an open watch: the watch ends when its user loses the right to it, or its token
//! ends. kube-apiserver lets it run on.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use axum::body::Body;
use futures::StreamExt;
use http::Method;
use tokio::sync::watch;

use super::chain::{authorize, with_policy};
use super::request_info::RequestInfo;
use crate::authentication::watch_token::WatchToken;
use crate::{Api, Identity};

/// How often one task looks for changes of the policy on behalf of all watches: well within the
/// promised second.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What keeps a watch open. It is an extension of the request.
#[derive(Clone)]
pub(crate) struct WatchPermit {
    /// `None` for a user who needs no role, such as an administrator.
    pub(crate) right: Option<WatchRight>,
    pub(crate) token: Option<WatchToken>,
}

/// What is needed to authorize a watch again.
#[derive(Clone)]
pub(crate) struct WatchRight {
    pub(crate) api: Arc<Api>,
    pub(crate) identity: Identity,
    pub(crate) path: String,
    pub(crate) query: String,
}

impl WatchPermit {
    /// Ends a watch's events when the permit is revoked. Each chunk stays in one piece.
    pub(crate) fn guard(self, events: Body) -> Body {
        let mut chunks = events.into_data_stream().boxed();
        if let Some(token) = self.token {
            chunks = token.guard(chunks);
        }
        if let Some(right) = self.right {
            chunks = chunks.take_until(right.revoked()).boxed();
        }
        Body::from_stream(chunks)
    }
}

impl WatchRight {
    /// Waits until the watch is forbidden.
    async fn revoked(self) {
        let Self { api, identity, path, query } = self;
        let info = RequestInfo::new(&Method::GET, &path, &query);
        let mut changes = policy_changes(&api);
        while changes.changed().await.is_ok() {
            let deadline = Instant::now() + api.config.request_timeout;
            if !authorize(&api, &identity, info.attributes(), deadline).await.allowed {
                return;
            }
        }
    }
}

/// Signals each change of a role or a binding. The first call starts the task that polls for them.
pub(super) fn policy_changes(api: &Arc<Api>) -> watch::Receiver<u64> {
    let start = || {
        let (sender, receiver) = watch::channel(0);
        tokio::spawn(publish_changes(Arc::downgrade(api), sender));
        receiver
    };
    api.authorization.policy_changes.get_or_init(start).clone()
}

async fn publish_changes(api: Weak<Api>, sender: watch::Sender<u64>) {
    while let Some(current) = api.upgrade().map(|api| with_policy(&api, |rbac| rbac.generation())) {
        sender.send_if_modified(|known| std::mem::replace(known, current) != current);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
