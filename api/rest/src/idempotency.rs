//! Writes with an `Idempotency-Key`: the log decides which attempt counts, and all attempts get the
//! same outcome.
//!
//! The id goes into the log with the write. A request that writes nothing, because it is refused or
//! changes nothing, records its id by itself, so that a delayed attempt cannot be applied after the
//! client has that answer. Responses are not stored: they are built again from the object's
//! version.

use std::sync::Arc;
use std::time::Instant;

use api_json::{Value, json};
use api_kinds::Kind;
use api_kinds::core::namespace::NAMESPACE;
use axum::extract::Request;
use axum::response::Response;
use http::{HeaderValue, Method, StatusCode};
use raft_state::store::{PastRead, ReadError};
use raft_state::{Command, Entry, KeyRange, Outcome, RequestRecord, Revision, RevisionKey, Txn};

use crate::handlers::delete::{self, DeleteOptions, Deleted};
use crate::request::query::query_of;
use crate::request::request_id::{
    self, CREATED, DELETED, FAILED, IdForms, IdentifiedWrite, UPDATED,
};
use crate::request::{Context, Query, RequestBody, WriteVerb};
use crate::response::table::ResponseForm;
use crate::response::{json as respond, warning};
use crate::storage::{cached_forms, codec};
use crate::{Api, Status, custom, handlers, subresources};

/// A longer refusal is recorded by its code and reason alone, so that it does not take the room of
/// many ids.
const REFUSAL_BYTES_MAX: usize = 1024;

/// The verb, target and response form of a write, which its [`Context`] does not have.
pub(crate) struct Route<'a> {
    pub(crate) verb: WriteVerb,
    pub(crate) name: &'a str,
    pub(crate) subresource: &'a str,
    pub(crate) form: ResponseForm,
}

/// Whether a request is a write with an id.
pub(crate) fn is_requested(request: &Request) -> bool {
    request.method() != Method::GET && request.headers().contains_key(&request_id::HEADER)
}

pub(crate) async fn serve(
    api: &Arc<Api>,
    context: Context,
    route: Route<'_>,
    query: Query,
    request: Request,
) -> Result<Response, Status> {
    // `timeout` is not part of the content: a retry has less time left than the first attempt.
    let parameters = query_of(&request).split('&').filter(|pair| !pair.starts_with("timeout="));
    let method = request.method().clone();
    let line =
        format!("{method} {}?{}", request.uri().path(), parameters.collect::<Vec<_>>().join("&"));
    let headers = request.headers().clone();
    let arrival = request.extensions().get().copied();
    let body = RequestBody::read(request).await?;
    let content = [line.as_bytes(), body.content_type.as_bytes(), &body.bytes[..]];
    let id = request_id::parse(&headers, &context.identity, &content, &*api.config.keyring)?;
    let id = id.of_attempt(arrival);

    let mut write = Write { api, context, route, method, query, body, id };
    warning::add_kind_warning(write.run_once().await, &write.context)
}

/// A write request with an id.
struct Write<'a> {
    api: &'a Arc<Api>,
    context: Context,
    route: Route<'a>,
    method: Method,
    query: Query,
    body: RequestBody,
    id: IdForms,
}

impl Write<'_> {
    /// Runs the write, or replays the outcome of an earlier attempt with the same id.
    async fn run_once(&mut self) -> Result<Response, Status> {
        let is_dry_delete =
            self.method == Method::DELETE && DeleteOptions::read(&self.body, &self.query)?.dry_run;
        if self.context.dry_run || is_dry_delete || self.route.subresource == "token" {
            // These store nothing.
            return self.run().await;
        }

        let store = &*self.api.store;
        if self.route.verb == WriteVerb::DeleteCollection {
            return self.delete_collection().await;
        }

        if request_id::find(store, &self.id)?.is_none() {
            let attempt = Arc::new(IdentifiedWrite::new(self.id.clone(), self.context.kind));
            self.context.identified = Some(attempt.clone());
            let answer = self.run().await;
            // Without a commit of its own, this attempt records its answer. A failure that is worth
            // a retry is not recorded.
            let note = match &answer {
                _ if attempt.is_committed() => return answer,
                _ if request_id::find(store, &self.id)?.is_some() => None,
                Ok(_) => Some(format!("{UPDATED}{}", self.context.key(self.route.name))),
                Err(status) if status.code >= 500 || status.code == 429 => return answer,
                Err(status) => Some(format!(
                    "{FAILED}{}",
                    recorded_refusal(self.api, self.context.kind, status)
                )),
            };
            if let Some(note) = note
                && record(self.api, &self.id, note, self.context.deadline).await?
            {
                return answer;
            }
        }

        let record = request_id::recorded(store, &self.id)?;
        Ok(mark_replayed(self.replay(&record).await?))
    }

    async fn run(&self) -> Result<Response, Status> {
        self.route.run(self.api, &self.context, &self.method, &self.query, &self.body).await
    }

    /// Deletes a collection, in which each object has a command of its own. The id fixes the
    /// revision of the list, so that a retry goes on with the same objects.
    async fn delete_collection(&mut self) -> Result<Response, Status> {
        let is_first = record(self.api, &self.id, String::new(), self.context.deadline).await?;
        let revision = request_id::recorded(&*self.api.store, &self.id)?.revision_before;
        self.query.spares_successors = true;
        if self.query.continue_token.is_none()
            && self.query.resource_version_match.as_deref() != Some("Exact")
        {
            self.query.resource_version = Some(revision.to_string());
            self.query.resource_version_match = Some("Exact".to_owned());
        }
        let response = self.run().await?;
        Ok(if is_first { response } else { mark_replayed(response) })
    }

    /// Builds the response of an earlier attempt again, from its record.
    async fn replay(&self, record: &RequestRecord) -> Result<Response, Status> {
        let (effect, subject) = record.note.split_at_checked(1).unwrap_or_default();
        if effect == FAILED {
            let status: Value =
                api_json::from_slice(subject.as_bytes()).map_err(Status::internal)?;
            let code =
                status["code"].to_string().parse::<StatusCode>().map_err(Status::internal)?;
            return Ok(respond(code, subject.to_owned(), &[]));
        }

        let revision = if let Outcome::Done { revision } = record.outcome {
            revision
        } else {
            record.revision_before
        };
        let change =
            Change { effect, key: subject, revision_before: record.revision_before, revision };
        self.route.respond(self.api, &self.context, change).await
    }
}

/// What a write has done to an object.
pub(crate) struct Change<'a> {
    /// [`CREATED`], [`UPDATED`] or [`DELETED`].
    pub(crate) effect: &'a str,
    pub(crate) key: &'a str,
    pub(crate) revision_before: Revision,
    /// Equal to `revision_before` if nothing was written.
    pub(crate) revision: Revision,
}

impl Route<'_> {
    /// Runs the handler.
    pub(crate) async fn run(
        &self,
        api: &Arc<Api>,
        context: &Context,
        method: &Method,
        query: &Query,
        body: &RequestBody,
    ) -> Result<Response, Status> {
        let Self { verb, name, subresource, form } = *self;
        if subresource.is_empty() {
            handlers::write(api, context, verb, name, query, body, form).await
        } else if subresource == "binding" && name.is_empty() {
            Box::pin(subresources::serve_binding(api, context, method, None, body)).await
        } else {
            let names = (name, subresource);
            let context = context.clone();
            Box::pin(subresources::serve(api, context, method, names, query, body, form)).await
        }
    }

    /// Builds the response to a committed write from the object's version.
    pub(crate) async fn respond(
        &self,
        api: &Api,
        context: &Context,
        change: Change<'_>,
    ) -> Result<Response, Status> {
        let Change { effect, key, revision_before, revision } = change;
        if matches!(self.subresource, "binding" | "eviction") {
            return Ok(subresources::created(&revision.to_string(), &[]));
        }

        // Find the version of the object that the attempt has left.
        let code = if effect == CREATED { StatusCode::CREATED } else { StatusCode::OK };
        let entry = if effect == DELETED {
            let last = version_at(api, context, key, revision_before).await?;
            last.map(|last| Arc::new(last.deleted_at(RevisionKey { revision, sub: 0 })))
        } else {
            version_at(api, context, key, revision).await?
        };
        let Some(entry) = entry else {
            let status = json!({
                "kind": "Status",
                "apiVersion": "v1",
                "metadata": {"resourceVersion": revision.to_string()},
                "status": "Success",
                "message": "the request was applied; that version of the object is compacted",
                "details": {"name": key.rsplit('/').next()},
                "code": code.as_u16(),
            });
            return Ok(respond(code, status.to_string(), &[]));
        };

        let entry = custom::served(api, context, &entry).await?;
        let object = || codec::decode(context.kind, &entry);
        if self.subresource == "scale" {
            return Ok(respond(code, subresources::shown_scale(context, &object()?), &[]));
        }
        if self.verb == WriteVerb::Delete && effect == DELETED {
            return Ok(delete::response(context, self.name, Deleted::Gone(object()?), &[]));
        }
        let bytes = if effect == DELETED {
            // The update removed the last finalizer, so its own version was never stored.
            let mut object = object()?;
            clear_finalizers(context.kind, &mut object);
            codec::encode(context.kind, &object)?.at(revision)
        } else {
            cached_forms::json(context.kind, &entry)
        };
        Ok(respond(code, self.form.one(context, bytes, api.now_us())?, &[]))
    }
}

/// The version that a key had at a revision, unless that is compacted.
async fn version_at(
    api: &Api,
    context: &Context,
    key: &str,
    revision: Revision,
) -> Result<Option<Arc<Entry>>, Status> {
    let live = api.store.snapshot().get(key.as_bytes()).cloned();
    if live.as_ref().is_some_and(|entry| entry.mod_revision <= revision) {
        return Ok(live);
    }
    let read = PastRead::of(KeyRange::one(key.to_owned().into()), revision);
    match api.store.read_past(read, context.deadline).await {
        Ok(past) => Ok(past.snapshot.get(key.as_bytes()).cloned()),
        Err(ReadError::Compacted { .. }) => Ok(None),
        Err(error) => Err(Status::from_read_error(&error, None)),
    }
}

/// The JSON of a refusal of a write of this kind, for the note of a record.
pub(crate) fn recorded_refusal(api: &Api, kind: &Kind, status: &Status) -> String {
    let whole = status.to_json().to_string();
    // Notes are not encrypted, and a webhook's message may quote a Secret.
    let is_encrypted = kind.sealed || api.config.keyring.encrypts(kind.key_prefix().as_bytes());
    if whole.len() <= REFUSAL_BYTES_MAX && !is_encrypted {
        return whole;
    }
    let message =
        "an earlier attempt with this Idempotency-Key was refused; use a new one to see why";
    Status::new(status.code, status.reason, message).to_json().to_string()
}

/// Records an id without a write. Returns false if another attempt was first.
pub(crate) async fn record(
    api: &Api,
    id: &IdForms,
    note: String,
    deadline: Instant,
) -> Result<bool, Status> {
    let command = id.wrap(note, Command::EtcdTxn(Txn::default()));
    let outcomes = api.store.propose(vec![command], deadline).await;
    let outcomes = outcomes.map_err(|error| Status::from_propose_error(&error))?;
    Ok(matches!(outcomes[..], [Outcome::Txn { .. }]))
}

fn clear_finalizers(kind: &Kind, object: &mut Value) {
    let sections: &[&str] = if kind.is(&NAMESPACE) { &["metadata", "spec"] } else { &["metadata"] };
    for section in sections {
        if let Some(fields) = object[*section].as_object_mut() {
            fields.remove("finalizers");
        }
    }
}

fn mark_replayed(mut response: Response) -> Response {
    response.headers_mut().insert(request_id::REPLAYED, HeaderValue::from_static("true"));
    response
}
