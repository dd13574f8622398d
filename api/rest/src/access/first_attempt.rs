//! The first attempt at a tenant's creation. It is authenticated, authorized and admitted on this member's state without a read barrier,
//! and its command carries a [`Premise`]. An attempt has no other effect than that command. Unless the log has accepted the premise,
//! its answer is dropped, and the request begins again behind the barrier.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::HttpBody;
use axum::extract::Request;
use bytes::Bytes;
use parking_lot::Mutex;
use raft_state::store::Store;
use raft_state::{Command, Entry, Policies, Premise, Refusal, Revision};
use tokio::time::Instant;

use crate::authorization::Attributes;
use crate::request::query::query_of;
use crate::request::request_id;
use crate::storage::write::WriteError;
use crate::{Identity, Status};

/// What tenants create in numbers, by group and plural; all have version `v1`. Nothing is allocated for these, and they are stored.
const RESOURCES: [(&str, &str); 6] =
    [("", "pods"), ("", "configmaps"), ("", "secrets"), ("", "events"), ("events.k8s.io", "events"), ("batch", "jobs")];

/// The body is kept for a second attempt, and counts twice against the tenant's allowance.
const BODY_BYTES_MAX: u64 = 64 << 10;

/// After an attempt in vain its resource gets none for so long: policies are changing, or a webhook is to be asked.
const PAUSE: Duration = Duration::from_secs(1);

/// For each of [`RESOURCES`], when its last attempt in vain was.
#[derive(Default)]
pub(crate) struct Pauses(Mutex<[Option<Instant>; RESOURCES.len()]>);

/// One attempt, and what it rests on.
#[derive(Debug)]
pub(crate) struct FirstAttempt {
    row: usize,
    policies: Policies,
    versions: Vec<(Bytes, Revision)>,
    /// A token that was accepted without the barrier.
    pub(super) token: Option<String>,
    is_given_up: AtomicBool,
    /// Whether its last command has been proposed, and not refused for its premise.
    is_final: AtomicBool,
}

impl FirstAttempt {
    /// `None` for a request that passes the barrier as any other. To be called before anything is looked up for it.
    pub(super) fn begin(
        store: &dyn Store,
        pauses: &Pauses,
        attributes: Attributes<'_>,
        request: &Request,
    ) -> Option<Self> {
        let Attributes { verb: "create", group, version: "v1", plural, subresource: "", name: "", .. } = attributes
        else {
            return None;
        };
        let row = RESOURCES.iter().position(|resource| *resource == (group, plural))?;
        let is_suitable = request.extensions().get::<Identity>().is_none_or(is_tenant)
            && request.body().size_hint().upper().is_some_and(|bytes| bytes <= BODY_BYTES_MAX)
            && !query_of(request).contains("dryRun")
            && !request.headers().contains_key(&request_id::HEADER)
            && pauses.0.lock()[row].is_none_or(|failed| failed.elapsed() >= PAUSE);
        let (versions, is_given_up, is_final) = (Vec::new(), false.into(), false.into());
        is_suitable.then(|| Self {
            row,
            policies: store.snapshot().policies(),
            versions,
            token: None,
            is_given_up,
            is_final,
        })
    }

    /// Takes note of a token that is valid by these objects.
    pub(crate) fn rest_on_token<'a>(&mut self, token: &str, objects: impl Iterator<Item = &'a Entry>) {
        let others = objects.filter(|entry| !raft_state::is_policy(&entry.key));
        self.versions.extend(others.map(|entry| (entry.key_bytes(), entry.mod_revision)));
        self.token = Some(token.to_owned());
    }

    /// Ends the attempt before it rests on more than its premise, or has an effect. Nobody gets this error.
    pub(crate) fn give_up(&self) -> Status {
        self.is_given_up.store(true, Ordering::Relaxed);
        self.is_final.store(false, Ordering::Relaxed);
        Status::internal("the request must be admitted on a confirmed state")
    }

    /// Has `commit` propose a command with the premise.
    pub(crate) async fn commit<F: Future<Output = Result<Revision, WriteError>>>(
        &self,
        store: &dyn Store,
        command: Command,
        commit: impl FnOnce(Command) -> F,
    ) -> Result<Revision, WriteError> {
        // Each look-up has taken a snapshot of its own.
        if self.is_given_up.load(Ordering::Relaxed) || store.snapshot().policies() != self.policies {
            return Err(WriteError::Final(self.give_up()));
        }
        self.is_final.store(true, Ordering::Relaxed);
        let premise = Premise::new(self.policies, self.versions.clone());
        match commit(Command::Premised(premise, Box::new(command))).await {
            Err(WriteError::Refused(Refusal::FALSE_PREMISE)) => Err(WriteError::Final(self.give_up())),
            result => result,
        }
    }

    /// Whether the answer is that of the request. Otherwise nothing was written.
    pub(super) fn end(&self, pauses: &Pauses) -> bool {
        let is_final = self.is_final.load(Ordering::Relaxed);
        if !is_final {
            pauses.0.lock()[self.row] = Some(Instant::now());
        }
        is_final
    }
}

/// Administrators need no barrier, and the rights of nodes rest on their pods.
pub(super) fn is_tenant(identity: &Identity) -> bool {
    !identity.is_administrator() && identity.node().is_none()
}
