//! Routing: a request that passes the [`filters`] is dispatched to the handler of its path and
//! verb.

pub(crate) mod objects;
mod past;

use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use api_kinds::{Gate, Kind};
use api_schema::cbor;
use axum::Router;
use axum::body::HttpBody;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use http::{Method, header};
use panic_boundary::{Part, contain_future};

use crate::access::filters::{self, Confirmed};
use crate::access::first_attempt::FirstAttempt;
use crate::boxed::boxed;
use crate::handlers::review;
use crate::history::{self, Moment};
use crate::request::header::text;
use crate::request::query::{ResumableWatch, query_of};
use crate::request::{Context, Query, RequestBody, Resource, info};
use crate::response::accounted::Recipient;
use crate::response::negotiation::{self, Accept, Encoding, ResponseFormat};
use crate::response::{compression, pretty, warning};
use crate::status::RefusalWarnings;
use crate::{
    Api, Identity, Status, aggregation, connect, custom, discovery, handlers, healthz, subresources,
};

impl Api {
    /// All routes. Requests carry the client's [`Identity`] as an extension; without one they are
    /// anonymous.
    pub fn router(self: Arc<Self>) -> Router {
        Router::new()
            .fallback(|State(api): State<Arc<Self>>, request| api.respond(request))
            .with_state(self)
    }

    /// Serves one request, as [`Api::router`] does.
    #[inline(never)] // Boxed, to be compiled in this crate alone.
    pub fn respond(self: Arc<Self>, request: Request) -> BoxFuture<'static, Response> {
        boxed(|| counted(self, request))
    }
}

/// Serves a request and counts it.
async fn counted(api: Arc<Api>, request: Request) -> Response {
    let path = match info::decode(request.uri().path()) {
        Ok(path) => path.into_owned(),
        Err(refusal) => return refusal.into_response(),
    };
    let (moment, path) = info::split_moment(&path);
    let custom_kind = |resource: &Resource<'_>| {
        Some(custom::by_resource(&api.store.snapshot(), resource)?.kind())
    };

    let counted = api.metrics.begin(request.method(), path, query_of(&request), &custom_kind);
    let response =
        contain_future(Part::Request, pin!(serve(api.clone(), moment, path, request))).await;
    let response = response.unwrap_or_else(|panic| Status::from(panic).into_response());
    counted.end(&response);
    response
}

/// Filters and dispatches a request, and encodes the response as the client accepts it.
async fn serve(api: Arc<Api>, moment: Option<&str>, path: &str, request: Request) -> Response {
    if let Some(answer) = healthz::answer(&api, path, query_of(&request)) {
        return answer;
    }

    let gates = &api.config.gates;
    let accept = text(request.headers(), header::ACCEPT).to_owned();
    let accept =
        Accept { header: &accept, serves_cbor: gates.enabled(Gate::CBORServingAndStorage) };
    let encoding = ResponseFormat::of(accept, &Query::default(), false)
        .map_or(Encoding::Json, |format| format.encoding);
    let compresses = gates.enabled(Gate::APIResponseCompression)
        && compression::accepts_gzip(text(request.headers(), header::ACCEPT_ENCODING));
    let recipient = Recipient { indents: pretty::is_wanted(&request, path), compresses };

    let route = |identity, request| dispatch(api.clone(), identity, moment, path, accept, request);
    let mut response = filters::apply(&api, path, request, route).await;

    if let Some(RefusalWarnings(warnings)) = response.extensions_mut().remove() {
        warning::write(response.headers_mut(), &warnings);
    }
    recipient.deliver(negotiation::encode(encoding, response).await)
}

/// Gives a request to the first part of the API that has its path.
async fn dispatch(
    api: Arc<Api>,
    identity: Identity,
    moment: Option<&str>,
    path: &str,
    accept: Accept<'_>,
    request: Request,
) -> Result<Response, Status> {
    let resource = Resource::parse(path);
    let is_review = resource.as_ref().is_some_and(review::serves);

    // Reviews are about the present, and change nothing: clients ask them what to show.
    if let Some(moment) = moment
        && !is_review
    {
        let moment = Moment::parse(moment)?;
        return Box::pin(past::serve(&api, identity, moment, path, accept, request)).await;
    }
    if path == info::HISTORY_PATH {
        return Box::pin(serve_history(&api, &identity, request)).await;
    }
    if let Some(remote) = aggregation::for_path(&api, path) {
        if let Some(attempt) = request.extensions().get::<Arc<FirstAttempt>>() {
            return Err(attempt.give_up());
        }
        return Box::pin(remote.proxy(&api, &identity, request)).await;
    }
    if let Some(route) = connect::Route::parse(path)
        && api.config.serves(route.kind)
    {
        let context = context(&api, identity, route.kind, route.namespace, &Query::default(), "");
        return Box::pin(connect::serve(&api, &context, route, request)).await;
    }

    if !accept.serves_cbor {
        refuse_cbor(&request)?;
    }
    let query = parse_query(&request)?;
    let Some(resource) = resource else {
        if path == handlers::network_pods::PATH && request.method() == Method::GET {
            return Box::pin(handlers::network_pods::serve(&api, &query)).await;
        }
        return Box::pin(document(&api, path, request)).await;
    };

    let Resource { group, version, plural, namespace, .. } = resource;
    if is_review && api.config.runtime_config.serves_resource(group, version, plural) {
        Box::pin(serve_review(&api, &identity, resource, accept, &query, request)).await
    } else if subresources::is_bindings(&resource) {
        Box::pin(objects::serve_binding(&api, identity, namespace, accept, query, request)).await
    } else {
        objects::serve(api, identity, resource, accept, query, request).await
    }
}

/// Parses the query, and adds the options that filters and other ports pass as extensions.
fn parse_query(request: &Request) -> Result<Query, Status> {
    let extensions = request.extensions();
    let mut query = Query::parse(query_of(request))?;
    query.is_confirmed = extensions.get::<Confirmed>().is_some();
    query.page_bytes = extensions.get().copied();
    query.is_resumable = query.watch && extensions.get::<ResumableWatch>().is_some();
    query.batched = if query.watch { extensions.get().copied() } else { None };
    Ok(query)
}

async fn serve_history(
    api: &Arc<Api>,
    identity: &Identity,
    request: Request,
) -> Result<Response, Status> {
    let query = query_of(&request).to_owned();
    match request.method().clone() {
        Method::GET => history::changes::serve(api, identity, &query).await,
        Method::DELETE => history::purge::serve(api, identity, &query).await,
        _ => Err(Status::method_not_allowed()),
    }
}

async fn serve_review(
    api: &Arc<Api>,
    identity: &Identity,
    resource: Resource<'_>,
    accept: Accept<'_>,
    query: &Query,
    request: Request,
) -> Result<Response, Status> {
    if request.method() != Method::POST {
        return Err(Status::method_not_allowed());
    }
    ResponseFormat::check_plain(accept)?;
    let manager = manager(query, user_agent(&request));
    let body = RequestBody::read(request).await?;
    review::answer(api, identity, &resource, &body, query.field_validation, &manager).await
}

/// Refuses a body in CBOR. client-go answers that by going back to JSON.
fn refuse_cbor(request: &Request) -> Result<(), Status> {
    let media_type =
        text(request.headers(), header::CONTENT_TYPE).split(';').next().unwrap_or_default().trim();
    match media_type {
        _ if request.body().is_end_stream() => Ok(()),
        cbor::MEDIA_TYPE if request.method() != Method::PATCH => {
            Err(Status::unsupported_media_type(&[
                "application/json",
                "application/yaml",
                handlers::decode::PROTOBUF,
            ]))
        }
        cbor::APPLY_MEDIA_TYPE => Err(Status::unsupported_media_type(&handlers::patch::PATCHES)),
        _ => Ok(()),
    }
}

fn context(
    api: &Api,
    identity: Identity,
    kind: &'static Kind,
    namespace: &str,
    query: &Query,
    user_agent: &str,
) -> Context {
    let timeout_max = api.config.request_timeout;
    let timeout = query.timeout.map_or(timeout_max, |timeout| timeout.min(timeout_max));
    Context {
        identity,
        kind,
        custom: None,
        namespace: namespace.to_owned(),
        deadline: Instant::now() + timeout,
        dry_run: query.dry_run(),
        epoch: None,
        manager: manager(query, user_agent),
        client: clip_name(user_agent.split(' ').next().unwrap_or_default()),
        validation: query.field_validation,
        trusted: false,
        first_attempt: None,
        identified: None,
        staging: None,
    }
}

/// Documents about the API itself.
async fn document(api: &Api, path: &str, request: Request) -> Result<Response, Status> {
    if request.method() != Method::GET {
        return Err(Status::no_such_page());
    }
    let found = discovery::serve(api, path, query_of(&request), request.headers());
    found.await?.ok_or_else(Status::no_such_page)
}

fn user_agent(request: &Request) -> &str {
    text(request.headers(), header::USER_AGENT)
}

/// The field manager of a request: the one that it names, or else its client.
fn manager(query: &Query, user_agent: &str) -> String {
    let client = user_agent.split('/').next().filter(|name| !name.is_empty()).unwrap_or("unknown");
    query.field_manager.clone().unwrap_or_else(|| clip_name(client))
}

fn clip_name(name: &str) -> String {
    /// Kubernetes' limit for a field manager.
    const CHARACTERS_MAX: usize = 128;
    if name.len() <= CHARACTERS_MAX {
        name.to_owned()
    } else {
        name.chars().take(CHARACTERS_MAX).collect()
    }
}
