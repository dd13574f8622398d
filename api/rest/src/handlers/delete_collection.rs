//! DELETE of a collection: all objects that the selectors match.

use api_json::json;
use axum::response::Response;
use http::StatusCode;
use raft_state::Entry;

use super::delete::{self, DeleteOptions};
use super::list;
use crate::request::{Context, Query, RequestBody};
use crate::response::json as respond;
use crate::response::list::item;
use crate::storage::codec;
use crate::storage::selection_predicate::{SelectionPredicate, address};
use crate::{Api, Status, StatusReason};

/// Concurrent deletes.
const WORKERS: usize = 32;

pub(crate) async fn serve(
    api: &Api,
    context: &Context,
    query: &Query,
    incoming: &RequestBody,
) -> Result<Response, Status> {
    let options = DeleteOptions::read(incoming, query)?;
    let filter =
        SelectionPredicate::parse(context.kind, query.label_selector.as_deref(), query.field_selector.as_deref())?;
    let page = list::page(api, context, query, &filter).await?;
    for some in page.entries.chunks(WORKERS) {
        let deletes: Vec<_> = some.iter().map(|entry| delete_one(api, context, query, &options, entry)).collect();
        for outcome in futures::future::join_all(deletes).await {
            match outcome {
                Ok(()) => {}
                Err(status) if status.reason == StatusReason::NotFound => {}
                Err(status) => return Err(status),
            }
        }
    }
    let kind = context.kind;
    let head = json!({"kind": kind.list_kind(), "apiVersion": kind.api_version(), "metadata": {"resourceVersion": page.revision.to_string()}});
    let mut body = head;
    body["items"] = page
        .entries
        .iter()
        .filter_map(|entry| codec::decode(kind, entry).ok())
        .map(|object| item(kind, object))
        .collect();
    Ok(respond(StatusCode::OK, body.to_string(), &delete::warnings(kind, &options)))
}

async fn delete_one(
    api: &Api,
    context: &Context,
    query: &Query,
    options: &DeleteOptions,
    listed: &Entry,
) -> Result<(), Status> {
    let (namespace, name) = address(context.kind, &listed.key);
    let context = Context { namespace: namespace.to_owned(), ..context.clone() };
    let mut options = options.clone();
    if query.spares_successors && options.uid.is_none() {
        options.uid = codec::decode(context.kind, listed)?["metadata"]["uid"].as_str().map(str::to_owned);
    }
    let is_gone =
        || api.store.snapshot().get(&listed.key).is_none_or(|live| live.create_revision != listed.create_revision);
    match delete::delete(api, &context, name, &options).await {
        Err(status) if query.spares_successors && status.reason == StatusReason::Conflict && is_gone() => Ok(()),
        outcome => outcome.map(drop),
    }
}
