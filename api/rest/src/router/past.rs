//! Requests under `/trireme/at/`: reads of the API as it was at an earlier moment.

use api_crd::CustomVersion;
use api_kinds::Kind;
use axum::extract::Request;
use axum::response::Response;
use http::Method;

use super::{context, document, objects};
use crate::authorization::request_info::RequestInfo;
use crate::history::Moment;
use crate::history::past::Past;
use crate::request::query::query_of;
use crate::request::{Context, Query, Resource, Verb};
use crate::response::negotiation::Accept;
use crate::{Api, Identity, Status, StatusReason, custom, discovery};

pub(super) async fn serve(
    api: &Api,
    identity: Identity,
    moment: Moment,
    path: &str,
    accept: Accept<'_>,
    request: Request,
) -> Result<Response, Status> {
    if request.method() != Method::GET {
        return Err(unchangeable());
    }
    let query_text = query_of(&request).to_owned();
    let mut query = Query::parse(&query_text)?;
    query.page_bytes = request.extensions().get().copied();
    let past = Past::open(api, moment, &query).await?;

    let Some(resource) = Resource::parse(path) else {
        return serve_document(api, &past, path, request).await;
    };
    let info = RequestInfo::new(&Method::GET, path, &query_text);
    past.authorize(&identity, info.attributes()).await?;

    let (kind, custom) = resolve(api, &past, &resource).await?;
    // Otherwise a rule for `*/status` would show whole Secrets.
    let has_status = kind.subresources.iter().any(|known| known.name == "status");
    let has_path = (resource.subresource.is_empty()
        || (resource.subresource == "status" && has_status))
        && (resource.namespace.is_empty() || kind.namespaced());
    if !has_path {
        return Err(Status::no_such_path());
    }
    let verb = Verb::of(&Method::GET, &resource, &query)?;
    let format = objects::check(kind, &resource, verb, accept, &query)?;

    let context =
        Context { custom, ..context(api, identity, kind, resource.namespace, &query, "") };
    match verb {
        Verb::Get => past.get(&context, resource.name, format).await,
        Verb::List => past.list(&context, &query, format).await,
        Verb::Watch => past.watch(&query, format),
        Verb::Write(_) => Err(unchangeable()),
    }
}

fn unchangeable() -> Status {
    Status::new(405, StatusReason::MethodNotAllowed, "the past cannot be changed")
}

/// Serves a document for a past moment. Discovery lists the custom kinds of that moment; all other
/// documents show the present.
async fn serve_document(
    api: &Api,
    past: &Past<'_>,
    path: &str,
    request: Request,
) -> Result<Response, Status> {
    if !matches!(path.split('/').nth(1), Some("api" | "apis")) {
        return Box::pin(document(api, path, request)).await;
    }
    let headers = request.headers().clone();
    let found = discovery::serve_at(api, &past.definitions("").await?, path, &headers).await;
    found.ok_or_else(Status::no_such_page)
}

/// A built-in kind, or a custom one as it was defined at that moment.
async fn resolve(
    api: &Api,
    past: &Past<'_>,
    resource: &Resource<'_>,
) -> Result<(&'static Kind, Option<CustomVersion>), Status> {
    if let Some(kind) = resource.kind()
        && api.config.serves(kind)
    {
        return Ok((kind, None));
    }
    let definitions = past.definitions(&format!("{}.{}", resource.plural, resource.group)).await?;
    let version = custom::by_resource(&definitions, resource).ok_or_else(Status::no_such_path)?;
    Ok((version.kind(), Some(version)))
}
