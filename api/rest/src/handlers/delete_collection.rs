//! DELETE of a collection: all objects that the selectors match.

use api_json::json;
use axum::response::Response;
use http::StatusCode;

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
    let names: Vec<(String, String)> = page
        .entries
        .iter()
        .map(|entry| address(context.kind, &entry.key))
        .map(|(namespace, name)| (namespace.to_owned(), name.to_owned()))
        .collect();
    for some in names.chunks(WORKERS) {
        let deletes = some.iter().map(|(namespace, name)| {
            let context = Context { namespace: namespace.clone(), ..context.clone() };
            let options = &options;
            async move { delete::delete(api, &context, name, options).await }
        });
        for outcome in futures::future::join_all(deletes).await {
            match outcome {
                Ok(_) => {}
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
