//! Requests for the objects of a kind: checks of the path and the options, and then the handler of
//! the verb.

use std::sync::Arc;

use api_crd::CustomVersion;
use api_kinds::Kind;
use api_kinds::pod::POD;
use axum::extract::Request;
use axum::response::Response;

use super::{context, user_agent};
use crate::handlers::{self, watch_websocket};
use crate::idempotency::{self, Route};
use crate::request::{Context, Query, RequestBody, Resource, Verb, WriteVerb, write_options};
use crate::response::negotiation::{Accept, ResponseFormat};
use crate::response::table::ResponseForm;
use crate::response::warning;
use crate::{Api, Identity, Status, custom, discovery, subresources};

pub(super) async fn serve(
    api: Arc<Api>,
    identity: Identity,
    resource: Resource<'_>,
    accept: Accept<'_>,
    query: Query,
    request: Request,
) -> Result<Response, Status> {
    let found = custom::resolve(&api, &resource).await?;
    let (context, verb, format) = begin(&api, identity, found, resource, accept, &query, &request)?;
    let Resource { name, subresource, .. } = resource;
    let kind = context.kind;
    let form = format.form;

    if let Verb::Write(verb) = verb
        && idempotency::is_requested(&request)
    {
        let route = Route { verb, name, subresource, form };
        return Box::pin(idempotency::serve(&api, context, route, query, request)).await;
    }
    if !subresource.is_empty() {
        return Box::pin(serve_subresource(&api, context, resource, &query, request, form)).await;
    }

    // A future is as large as its largest branch, and is copied for each request. So all branches
    // but the get are boxed.
    let answer = match verb {
        Verb::Get | Verb::List if kind.builtin_name() == "ComponentStatus" => {
            handlers::component_status::serve(&api, &context, name, form)
        }
        Verb::Get => handlers::get::serve(&api, &context, name, &query, format).await,
        Verb::List => Box::pin(handlers::list::serve(&api, &context, &query, format)).await,
        Verb::Watch if watch_websocket::is_requested(&request) => {
            let context = context.clone();
            Box::pin(watch_websocket::serve(api, context, name, &query, format, request)).await
        }
        Verb::Watch => Box::pin(handlers::watch::serve(&api, &context, name, &query, format)).await,
        Verb::Write(verb) => {
            let body = RequestBody::read(request).await?;
            handlers::write(&api, &context, verb, name, &query, &body, form).await
        }
    };
    warning::add_kind_warning(answer, &context)
}

/// Checks a request for the kind that its path names. Returns its context, its verb, and the format
/// of its response.
pub(crate) fn begin(
    api: &Api,
    identity: Identity,
    found: Option<(&'static Kind, Option<CustomVersion>)>,
    resource: Resource<'_>,
    accept: Accept<'_>,
    query: &Query,
    request: &Request,
) -> Result<(Context, Verb, ResponseFormat), Status> {
    let (kind, custom) = found.ok_or_else(|| unknown_resource(api, resource.group))?;
    let verb = allowed_verb(kind, &resource, query, request)?;
    let format = check(kind, &resource, verb, accept, query)?;

    let mut context = context(api, identity, kind, resource.namespace, query, user_agent(request));
    context.custom = custom;
    context.first_attempt = request.extensions().get().cloned();
    // A delete may bring `dryRun` in its body, and reads it itself.
    if matches!(verb, Verb::Write(WriteVerb::Delete | WriteVerb::DeleteCollection)) {
        context.dry_run = false;
    }
    Ok((context, verb, format))
}

/// The resource `bindings`, which does what the subresource `binding` of a pod does.
pub(super) async fn serve_binding(
    api: &Arc<Api>,
    identity: Identity,
    namespace: &str,
    accept: Accept<'_>,
    query: Query,
    request: Request,
) -> Result<Response, Status> {
    let verb = WriteVerb::Create;
    ResponseFormat::check_plain(accept)?;
    write_options::check(verb, &query)?;
    let context = context(api, identity, &POD, namespace, &query, user_agent(&request));

    if idempotency::is_requested(&request) {
        let route = Route { verb, name: "", subresource: "binding", form: ResponseForm::Plain };
        return Box::pin(idempotency::serve(api, context, route, query, request)).await;
    }
    let method = request.method().clone();
    let body = RequestBody::read(request).await?;
    Box::pin(subresources::serve_binding(api, &context, &method, None, &body)).await
}

async fn serve_subresource(
    api: &Arc<Api>,
    context: Context,
    resource: Resource<'_>,
    query: &Query,
    request: Request,
    form: ResponseForm,
) -> Result<Response, Status> {
    let method = request.method().clone();
    let body = RequestBody::read(request).await?;
    let names = (resource.name, resource.subresource);
    subresources::serve(api, context, &method, names, query, &body, form).await
}

/// kube-apiserver answers with a Status within its own groups, and with plain text elsewhere.
fn unknown_resource(api: &Api, group: &str) -> Status {
    if discovery::is_builtin_group(&api.config, group) {
        Status::no_such_path()
    } else {
        Status::no_such_page()
    }
}

/// The request's verb, if the kind has this path and this verb. Subresources check their own.
fn allowed_verb(
    kind: &Kind,
    resource: &Resource<'_>,
    query: &Query,
    request: &Request,
) -> Result<Verb, Status> {
    if !resource.namespace.is_empty() && !kind.namespaced() {
        return Err(Status::no_such_path());
    }
    let verb = Verb::of(request.method(), resource, query)?;
    if resource.subresource.is_empty() && !kind.verbs.contains(&verb.name()) {
        return Err(Status::method_not_allowed());
    }
    Ok(verb)
}

/// Checks a request's Accept header, address and options. Returns the format of its response.
pub(super) fn check(
    kind: &Kind,
    resource: &Resource<'_>,
    verb: Verb,
    accept: Accept<'_>,
    query: &Query,
) -> Result<ResponseFormat, Status> {
    let format = ResponseFormat::of_kind(kind, accept, query, verb == Verb::Watch)?;
    format.form.check(query)?;
    check_name(resource.name)?;
    if let Verb::Write(verb) = verb {
        check_namespace(kind, resource)?;
        write_options::check(verb, query)?;
    }
    Ok(format)
}

/// Refuses a name that no object can have.
fn check_name(name: &str) -> Result<(), Status> {
    let faults = api_kinds::names::path_segment(name);
    if faults.is_empty() {
        return Ok(());
    }
    Err(Status::bad_request(format!("Name parameter invalid: {name:?}: {}", faults.join(";"))))
}

/// Refuses a write without a namespace. A script with an empty variable must not delete the objects
/// of all namespaces.
fn check_namespace(kind: &Kind, resource: &Resource<'_>) -> Result<(), Status> {
    if !kind.namespaced() || !resource.namespace.is_empty() {
        Ok(())
    } else if resource.name.is_empty() {
        // The collection of all namespaces exists, for reading.
        Err(Status::method_not_allowed())
    } else {
        Err(Status::no_such_path())
    }
}
