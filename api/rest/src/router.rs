//! Routing: a request that passes the [`filters`] is dispatched to the handler of its path and
//! verb.

use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use api_kinds::pod::POD;
use api_kinds::{Gate, Kind};
use api_schema::cbor;
use axum::Router;
use axum::body::HttpBody;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use http::{Method, StatusCode, header};
use panic_boundary::{Part, contain_future};

use crate::access::filters::{self, Confirmed};
use crate::access::first_attempt::FirstAttempt;
use crate::authorization::request_info::RequestInfo;
use crate::boxed::boxed;
use crate::handlers::{review, watch_websocket};
use crate::history::past::Past;
use crate::history::{self, Moment};
use crate::idempotency::{self, Route};
use crate::request::header::text;
use crate::request::query::{ResumableWatch, query_of};
use crate::request::{Context, Query, RequestBody, Resource, info, write_options};
use crate::response::accounted::Recipient;
use crate::response::negotiation::{self, Accept, Encoding, ResponseFormat};
use crate::response::table::Form;
use crate::response::{compression, pretty, warning};
use crate::status::RefusalWarnings;
use crate::{
    Api, Identity, Status, StatusReason, aggregation, connect, custom, discovery, handlers,
    healthz, subresources,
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

async fn serve(api: Arc<Api>, moment: Option<&str>, path: &str, request: Request) -> Response {
    if let Some(answer) = healthz::answer(&api, path, query_of(&request)) {
        return answer;
    }
    let accept = text(request.headers(), header::ACCEPT).to_owned();
    let accept = Accept {
        header: &accept,
        serves_cbor: api.config.gates.enabled(Gate::CBORServingAndStorage),
    };
    let encoding = ResponseFormat::of(accept, &Query::default(), false)
        .map_or(Encoding::Json, |format| format.encoding);
    let compresses = api.config.gates.enabled(Gate::APIResponseCompression)
        && compression::accepts_gzip(text(request.headers(), header::ACCEPT_ENCODING));
    let indents = pretty::is_wanted(&request, path);
    let recipient = Recipient { indents, compresses };
    let route =
        |identity, request| dispatch(api.clone(), identity, (moment, path), accept, request);
    let mut response = filters::apply(&api, path, request, route).await;
    if let Some(RefusalWarnings(warnings)) = response.extensions_mut().remove() {
        warning::write(response.headers_mut(), &warnings);
    }
    recipient.deliver(negotiation::encode(encoding, response).await)
}

async fn dispatch(
    api: Arc<Api>,
    identity: Identity,
    (moment, path): (Option<&str>, &str),
    accept: Accept<'_>,
    request: Request,
) -> Result<Response, Status> {
    // Reviews are about the present, and change nothing: clients ask them what to show.
    if let Some(moment) =
        moment.filter(|_| !Resource::parse(path).is_some_and(|resource| review::serves(&resource)))
    {
        return Box::pin(dispatch_past(
            &api,
            identity,
            (Moment::parse(moment)?, path),
            accept,
            request,
        ))
        .await;
    }
    if path == info::HISTORY_PATH {
        let query = query_of(&request).to_owned();
        return match request.method().clone() {
            Method::GET => Box::pin(history::changes::serve(&api, &identity, &query)).await,
            Method::DELETE => Box::pin(history::purge::serve(&api, &identity, &query)).await,
            _ => Err(Status::method_not_allowed()),
        };
    }
    if let Some(remote) = aggregation::for_path(&api, path) {
        if let Some(attempt) = request.extensions().get::<Arc<FirstAttempt>>() {
            return Err(attempt.give_up());
        }
        return Box::pin(remote.proxy(&api, &identity, request)).await;
    }
    if let Some(route) = connect::Route::parse(path).filter(|route| api.config.serves(route.kind)) {
        let context = context(&api, identity, route.kind, route.namespace, &Query::default(), "");
        return Box::pin(connect::serve(&api, &context, route, request)).await;
    }
    if !accept.serves_cbor {
        refuse_cbor(&request)?;
    }
    let mut query = Query::parse(query_of(&request))?;
    query.is_confirmed = request.extensions().get::<Confirmed>().is_some();
    query.page_bytes = request.extensions().get().copied();
    query.is_resumable = query.watch && request.extensions().get::<ResumableWatch>().is_some();
    let Some(resource) = Resource::parse(path) else {
        if path == handlers::network_pods::PATH && request.method() == Method::GET {
            return Box::pin(handlers::network_pods::serve(&api, &query)).await;
        }
        return Box::pin(document(&api, path, request)).await;
    };
    if review::serves(&resource)
        && api.config.runtime_config.serves_resource(
            resource.group,
            resource.version,
            resource.plural,
        )
    {
        if request.method() != Method::POST {
            return Err(Status::method_not_allowed());
        }
        ResponseFormat::check_plain(accept)?;
        let manager = manager(&query, text(request.headers(), header::USER_AGENT));
        let body = RequestBody::read(request).await?;
        return review::answer(&api, &identity, &resource, &body, query.field_validation, &manager)
            .await;
    }
    if subresources::is_bindings(&resource) {
        ResponseFormat::check_plain(accept)?;
        write_options::check("create", &query)?;
        let context = context(
            &api,
            identity,
            &POD,
            resource.namespace,
            &query,
            text(request.headers(), header::USER_AGENT),
        );
        if idempotency::is_requested(&request) {
            let route =
                Route { verb: "create", name: "", subresource: "binding", form: Form::Plain };
            return Box::pin(idempotency::serve(&api, context, route, query, request)).await;
        }
        let method = request.method().clone();
        return Box::pin(subresources::serve_binding(
            &api,
            &context,
            &method,
            None,
            &RequestBody::read(request).await?,
        ))
        .await;
    }
    let Some((kind, custom)) = custom::resolve(&api, &resource).await? else {
        return if discovery::is_builtin_group(&api.config, resource.group) {
            Err(Status::no_such_path())
        } else {
            Ok(no_such_page())
        };
    };
    if !resource.namespace.is_empty() && !kind.namespaced() {
        return Err(Status::no_such_path());
    }
    let verb = verb(request.method(), &resource, &query)?;
    if resource.subresource.is_empty() && !kind.verbs.contains(&verb) {
        return Err(Status::method_not_allowed());
    }
    let format = ResponseFormat::of_kind(kind, accept, &query, verb == "watch")?;
    let form = format.form;
    form.check(&query)?;
    check_address(&resource, kind, verb)?;
    write_options::check(verb, &query)?;
    let user_agent = text(request.headers(), header::USER_AGENT);
    let mut context = context(&api, identity, kind, resource.namespace, &query, user_agent);
    context.custom = custom;
    context.first_attempt = request.extensions().get().cloned();
    // A delete may bring `dryRun` in its body, and reads it itself.
    context.dry_run &= !verb.starts_with("delete");
    if idempotency::is_requested(&request) {
        let route = Route { verb, name: resource.name, subresource: resource.subresource, form };
        return Box::pin(idempotency::serve(&api, context, route, query, request)).await;
    }
    let name = resource.name.to_owned();
    if !resource.subresource.is_empty() {
        let subresource = resource.subresource.to_owned();
        let method = request.method().clone();
        let body = RequestBody::read(request).await?;
        return Box::pin(subresources::serve(
            &api,
            context,
            &method,
            (&name, &subresource),
            &query,
            &body,
            form,
        ))
        .await;
    }
    // A future is as large as its largest branch, and is copied for each request: only that of a
    // get is in place.
    let answer = match verb {
        _ if kind.builtin_name() == "ComponentStatus" => {
            handlers::component_status::serve(&api, &context, &name, form)
        }
        "get" => handlers::get::serve(&api, &context, &name, &query, format).await,
        "list" => Box::pin(handlers::list::serve(&api, &context, &query, format)).await,
        "watch" if watch_websocket::is_requested(&request) => {
            Box::pin(watch_websocket::serve(api, context.clone(), &name, &query, format, request))
                .await
        }
        "watch" => Box::pin(handlers::watch::serve(&api, &context, &name, &query, format)).await,
        "create" => {
            Box::pin(handlers::create::serve(
                &api,
                &context,
                &RequestBody::read(request).await?,
                form,
            ))
            .await
        }
        "update" => {
            Box::pin(handlers::update::serve(
                &api,
                &context,
                &name,
                &RequestBody::read(request).await?,
                form,
            ))
            .await
        }
        "patch" => {
            Box::pin(handlers::patch::serve(
                &api,
                &context,
                &name,
                "",
                &query,
                &RequestBody::read(request).await?,
                form,
            ))
            .await
        }
        "delete" => {
            Box::pin(handlers::delete::serve(
                &api,
                &context,
                &name,
                &query,
                &RequestBody::read(request).await?,
            ))
            .await
        }
        _ => {
            Box::pin(handlers::delete_collection::serve(
                &api,
                &context,
                &query,
                &RequestBody::read(request).await?,
            ))
            .await
        }
    };
    warning::add_kind_warning(answer, &context)
}

/// A request under `/trireme/at/`.
async fn dispatch_past(
    api: &Api,
    identity: Identity,
    (moment, path): (Moment, &str),
    accept: Accept<'_>,
    request: Request,
) -> Result<Response, Status> {
    if request.method() != Method::GET {
        return Err(Status::new(405, StatusReason::MethodNotAllowed, "the past cannot be changed"));
    }
    let text = query_of(&request).to_owned();
    let query = Query { page_bytes: request.extensions().get().copied(), ..Query::parse(&text)? };
    let past = Past::open(api, moment, &query).await?;
    let Some(resource) = Resource::parse(path) else {
        if !matches!(path.split('/').nth(1), Some("api" | "apis")) {
            return Box::pin(document(api, path, request)).await;
        }
        let headers = request.headers().clone();
        let found = discovery::serve_at(api, &past.definitions("").await?, path, &headers).await;
        return Ok(found.unwrap_or_else(no_such_page));
    };
    past.authorize(&identity, RequestInfo::new(&Method::GET, path, &text).attributes()).await?;
    let (kind, custom) = match resource.kind() {
        Some(kind) if api.config.serves(kind) => (kind, None),
        _ => {
            let definitions =
                past.definitions(&format!("{}.{}", resource.plural, resource.group)).await?;
            let version =
                custom::by_resource(&definitions, &resource).ok_or_else(Status::no_such_path)?;
            (version.kind(), Some(version))
        }
    };
    if !matches!(resource.subresource, "" | "status")
        || (!resource.namespace.is_empty() && !kind.namespaced())
    {
        return Err(Status::no_such_path());
    }
    let verb = verb(&Method::GET, &resource, &query)?;
    let format = ResponseFormat::of_kind(kind, accept, &query, verb == "watch")?;
    format.form.check(&query)?;
    check_address(&resource, kind, verb)?;
    let context =
        Context { custom, ..context(api, identity, kind, resource.namespace, &query, "") };
    match verb {
        "get" => past.get(&context, resource.name, format).await,
        "list" => past.list(&context, &query, format).await,
        _ => past.watch(&query, format),
    }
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

/// Refuses names that no object can have, and writes without a namespace: a script whose variable
/// is empty means no object.
fn check_address(resource: &Resource<'_>, kind: &Kind, verb: &str) -> Result<(), Status> {
    let faults = api_kinds::names::path_segment(resource.name);
    if !faults.is_empty() {
        let message = format!("Name parameter invalid: {:?}: {}", resource.name, faults.join(";"));
        return Err(Status::bad_request(message));
    }
    if kind.namespaced()
        && resource.namespace.is_empty()
        && !matches!(verb, "get" | "list" | "watch")
    {
        // The collection of all namespaces exists, for reading. An object outside of a namespace
        // has no path.
        return Err(if resource.name.is_empty() {
            Status::method_not_allowed()
        } else {
            Status::no_such_path()
        });
    }
    Ok(())
}

fn context(
    api: &Api,
    identity: Identity,
    kind: &'static Kind,
    namespace: &str,
    query: &Query,
    user_agent: &str,
) -> Context {
    let timeout =
        query.timeout.map_or(api.config.request_timeout, |t| t.min(api.config.request_timeout));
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
    }
}

/// Documents about the API itself.
async fn document(api: &Api, path: &str, request: Request) -> Result<Response, Status> {
    if request.method() != Method::GET {
        return Ok(no_such_page());
    }
    let found = discovery::serve(api, path, query_of(&request), request.headers());
    Ok(found.await?.unwrap_or_else(no_such_page))
}

/// The answer to a path outside of all groups.
fn no_such_page() -> Response {
    (StatusCode::NOT_FOUND, "404 page not found\n").into_response()
}

fn verb(method: &Method, resource: &Resource<'_>, query: &Query) -> Result<&'static str, Status> {
    let single = !resource.name.is_empty();
    Ok(match *method {
        Method::GET if resource.watch || (query.watch && resource.subresource.is_empty()) => {
            "watch"
        }
        Method::GET if single => "get",
        Method::GET => "list",
        Method::POST if single != resource.subresource.is_empty() => "create",
        Method::PUT if single => "update",
        Method::PATCH if single => "patch",
        Method::DELETE if single => "delete",
        Method::DELETE => "deletecollection",
        _ => return Err(Status::method_not_allowed()),
    })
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
