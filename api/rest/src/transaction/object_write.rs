//! The write of one object in a transaction: staged by its handler in REST, and answered from the
//! version that the transaction has stored.

use std::sync::Arc;

use api_json::Value;
use api_kinds::apiextensions::CUSTOM_RESOURCE_DEFINITION;
use api_kinds::core::namespace::NAMESPACE;
use axum::response::Response;
use bytes::Bytes;
use http::HeaderValue;
use http::header::WARNING;
use raft_state::{Action, Expect, Revision, Snapshot};

use super::call::Call;
use super::note::Effect;
use super::object_request::{ObjectRequest, Routed};
use crate::Status;
use crate::idempotency::{Change, Route};
use crate::request::request_id::{CREATED, DELETED, UPDATED};
use crate::request::{Context, RequestBody, Verb, WriteVerb};
use crate::response::table::ResponseForm;
use crate::response::{json, warning};
use crate::storage::staging::{Staged, Staging};

pub(super) struct ObjectWrite {
    /// Its index among the transaction's writes.
    pub(super) index: usize,
    pub(super) request: ObjectRequest,
    /// `None` until its handler has succeeded.
    pub(super) prepared: Option<Prepared>,
}

/// The object and the verb of a write.
pub(super) struct Target {
    pub(super) context: Context,
    verb: WriteVerb,
    /// Empty for a POST.
    name: String,
    subresource: String,
}

/// A write that its handler has admitted.
pub(super) struct Prepared {
    pub(super) target: Target,
    /// The object's name, also if it was generated.
    pub(super) name: String,
    pub(super) staged: Staged,
    /// The objects that it depends on beside those that its commands expect.
    pub(super) reads: Vec<(Bytes, Revision)>,
    warnings: Vec<HeaderValue>,
    /// The handler's answer to a dry run.
    dry_response: Option<(http::StatusCode, Bytes)>,
}

/// Why a write was not staged.
pub(super) enum NotStaged {
    /// It has not reached its handler.
    Filtered(Status),
    /// The handler of this kind has refused it.
    Refused(&'static api_kinds::Kind, Status),
}

impl ObjectWrite {
    /// Runs the handler, unless what it has staged is still valid in this snapshot.
    pub(super) async fn prepare(
        &mut self,
        call: &Call,
        snapshot: &Snapshot,
        is_dry: bool,
    ) -> Result<&Prepared, NotStaged> {
        let prepared = match self.prepared.take() {
            Some(prepared) if prepared.is_valid_in(snapshot) => prepared,
            _ => {
                let stage = |routed: Routed| async move {
                    let kind = routed.context.kind;
                    let staged = Box::pin(Prepared::stage(call, routed, is_dry)).await;
                    staged.map_err(|status| NotStaged::Refused(kind, status))
                };
                self.request.pass(call, stage).await.map_err(NotStaged::Filtered)??
            }
        };
        Ok(self.prepared.insert(prepared))
    }

    /// The key of its object, if what it has staged is not valid in this snapshot.
    pub(super) fn outdated_key(&self, snapshot: &Snapshot) -> Option<String> {
        let prepared = self.prepared.as_ref().filter(|prepared| !prepared.is_valid_in(snapshot))?;
        Some(prepared.target.context.key(&prepared.name))
    }

    /// REST's response, after a transaction that began after `revision_before`.
    pub(super) async fn response(
        &mut self,
        call: &Call,
        effect: &Effect,
        revision_before: Revision,
    ) -> Result<Response, Status> {
        let (target, warnings) = match self.prepared.take() {
            Some(prepared) => (prepared.target, prepared.warnings),
            // A retry gets an object only while the user may still write it.
            None => {
                let target = |routed: Routed| std::future::ready(Target::of(&routed));
                (self.request.pass(call, target).await??, Vec::new())
            }
        };

        let name = if effect.name.is_empty() { &target.name } else { &effect.name };
        let revision = revision_before + effect.offset;
        let change = Change {
            effect: &effect.letter,
            key: &target.context.key(name),
            revision_before: revision_before.max(revision - 1),
            revision,
        };
        let response = target.route().respond(&call.api, &target.context, change).await?;
        Ok(with_warnings(response, warnings))
    }

    /// REST's response to a dry run.
    pub(super) fn dry_response(&mut self) -> Result<Response, Status> {
        let missing = || Status::internal("a dry run has no response");
        let prepared = self.prepared.take().ok_or_else(missing)?;
        let (code, body) = prepared.dry_response.ok_or_else(missing)?;
        Ok(with_warnings(json(code, body, &[]), prepared.warnings))
    }
}

fn with_warnings(mut response: Response, warnings: Vec<HeaderValue>) -> Response {
    response.headers_mut().extend(warnings.into_iter().map(|warning| (WARNING, warning)));
    response
}

impl Target {
    fn of(routed: &Routed) -> Result<Self, Status> {
        let Routed { context, verb, name, subresource, .. } = routed;
        match *verb {
            Verb::Write(verb) if verb != WriteVerb::DeleteCollection => Ok(Self {
                context: context.clone(),
                verb,
                name: name.clone(),
                subresource: subresource.clone(),
            }),
            _ => Err(Status::method_not_allowed()),
        }
    }

    fn route(&self) -> Route<'_> {
        let Self { verb, name, subresource, .. } = self;
        Route { verb: *verb, name, subresource, form: ResponseForm::Plain }
    }
}

impl Prepared {
    async fn stage(call: &Call, routed: Routed, is_dry: bool) -> Result<Self, Status> {
        let api = &call.api;
        let mut target = Target::of(&routed)?;
        let Routed { query, request, .. } = routed;
        let staging = Arc::new(Staging::default());
        target.context.staging = Some(staging.clone());
        let context = &target.context;

        // The handler sees this version, or a later one. If that is a later one, and it writes
        // nothing, the commit is refused.
        let key = context.key(&target.name);
        let version = |key: &str| Some(api.store.snapshot().get(key.as_bytes())?.mod_revision);
        let seen = version(&key).unwrap_or(0);
        let namespace = NAMESPACE.key("", &context.namespace);
        let seen_namespace = version(&namespace);
        let method = request.method().clone();
        let body = RequestBody::read(request).await?;
        let answer = target.route().run(api, context, &method, &query, &body).await;
        let (head, body) = warning::add_kind_warning(answer, context)?.into_parts();
        let staged = staging.take();

        let mut reads = Vec::new();
        if staged.commands.is_empty() {
            reads.push((key.into(), seen));
        }
        // Later writes may take long, and an object must not outlast its namespace or its kind.
        if staged.commands.iter().any(|command| command.expect == Expect::Absent) {
            reads.extend(seen_namespace.map(|seen| (namespace.into(), seen)));
        }
        if let Some(version) = context.custom() {
            let name = format!("{}.{}", context.kind.plural, context.kind.group);
            let definition = CUSTOM_RESOURCE_DEFINITION.key("", &name);
            reads.push((definition.into(), version.resource().revision()));
        }

        let mut name = target.name.clone();
        let mut dry_response = None;
        if is_dry {
            let body = axum::body::to_bytes(body, usize::MAX).await.map_err(Status::internal)?;
            if name.is_empty() {
                let object: Value = api_json::from_slice(&body).map_err(Status::internal)?;
                object["metadata"]["name"].as_str().unwrap_or_default().clone_into(&mut name);
            }
            dry_response = Some((head.status, body));
        } else if let Some(command) = staged.commands.first() {
            let last_part = command.key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
            name = String::from_utf8_lossy(last_part).into_owned();
        }
        let warnings = head.headers.get_all(WARNING).iter().cloned().collect();
        Ok(Self { target, name, staged, reads, warnings, dry_response })
    }

    fn is_valid_in(&self, snapshot: &Snapshot) -> bool {
        let live = |key: &[u8]| snapshot.get(key).map(|entry| &**entry);
        let first = self.staged.commands.first();
        let is_unchanged =
            |(key, read): &(Bytes, Revision)| Expect::At(*read).check(live(key)).is_ok();
        first.is_none_or(|command| command.expect.check(live(&command.key)).is_ok())
            && self.reads.iter().all(is_unchanged)
    }

    /// The size of what it stores, or of the answer to a dry run.
    pub(super) fn size_bytes(&self) -> usize {
        let bytes = self.staged.commands.iter().map(|command| match &command.action {
            Action::Put(payload) => payload.len(),
            Action::Delete => 0,
        });
        bytes.sum::<usize>() + self.dry_response.as_ref().map_or(0, |(_, body)| body.len())
    }

    /// Its effect, if the transaction has this many commands up to and including its own.
    pub(super) fn effect(&self, commands: usize) -> Effect {
        let (letter, offset) = match self.staged.commands.last() {
            None => (UPDATED, 0),
            Some(last) if last.action == Action::Delete => (DELETED, commands),
            Some(last) if last.expect == Expect::Absent => (CREATED, commands),
            Some(_) => (UPDATED, commands),
        };
        let name = if self.target.name.is_empty() { self.name.clone() } else { String::new() };
        Effect { letter: letter.to_owned(), offset: offset as u64, name }
    }
}
