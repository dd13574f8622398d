//! The filters that every request passes before it is routed, in kube-apiserver's order:
//! authentication, audit, impersonation, flow control, authorization. The tenant's allowance comes
//! before flow control.

use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use axum::extract::Request;
use axum::response::{IntoResponse, Response};

use super::attempt_scope;
use crate::audit::record::Record;
use crate::audit::{annotate, annotations};
use crate::authentication::watch_token::WatchToken;
use crate::authorization::read_barrier::{Freshness, ReadBarrier, record_confirmation};
use crate::authorization::request_info::RequestInfo;
use crate::authorization::watch_permit::{WatchPermit, WatchRight};
use crate::authorization::{self, Attributes, Decision, streams};
use crate::flow_control::seat::Classification;
use crate::request::allowance::RequestMemory;
use crate::request::info::HISTORY_PATH;
use crate::request::query::query_of;
use crate::request::{Query, RequestBody, decoded_size};
use crate::response::accounted;
use crate::{Api, Identity, Status, authentication};

/// A request extension: a quorum has confirmed this member's state since the request began.
#[derive(Clone, Copy)]
pub(crate) struct Confirmed;

/// A request on its way through the filters.
struct Filters<'a> {
    api: &'a Arc<Api>,
    path: &'a str,
    attributes: Attributes<'a>,
    barrier: ReadBarrier,
    record: Option<Box<Record>>,
    classification: Option<Classification>,
}

/// Hands a request to `route` if it passes all filters.
pub(crate) async fn apply<F: Future<Output = Result<Response, Status>>>(
    api: &Arc<Api>,
    path: &str,
    mut request: Request,
    route: impl Fn(Identity, Request) -> F,
) -> Response {
    let info = RequestInfo::new(request.method(), path, query_of(&request));
    let attributes = info.attributes();
    let mut barrier = barrier(api, &info, query_of(&request));
    barrier.first_attempt = attempt_scope::begin(api, path, attributes, &request);

    let sender = match authentication::authenticate(api, &mut request, &mut barrier).await {
        Ok(Some(sender)) => Ok(sender),
        Ok(None) => anonymous(api, path, attributes),
        Err(refusal) => Err(refusal),
    };
    api.metrics.access.authentication(sender.is_ok());

    let record = Record::begin(api, sender.as_ref().ok(), attributes, &request);
    let annotations = record.as_ref().map(|record| record.annotations.clone());
    let mut filters = Filters { api, path, attributes, barrier, record, classification: None };
    let answer = match (sender, annotations) {
        (Err(refusal), _) => Err(refusal),
        (Ok(sender), None) => filters.limit(sender, request, route).await,
        (Ok(sender), Some(annotations)) => {
            annotations::CURRENT
                .scope(annotations, Box::pin(filters.limit(sender, request, route)))
                .await
        }
    };

    let mut response = match filters.record {
        Some(record) => record.respond(answer),
        None => answer.into_response(),
    };
    if let Some(classification) = filters.classification {
        classification.mark(&mut response);
    }
    response
}

/// As [`apply`], for a request within a transaction, whose call has been authenticated and has
/// passed the read barrier. The caller ends the audit record, once the outcome is known.
pub(crate) async fn apply_within<F: Future<Output = Result<Response, Status>>>(
    api: &Arc<Api>,
    (path, attributes): (&str, Attributes<'_>),
    identity: Identity,
    request: Request,
    deadline: Instant,
    record: &mut Option<Box<Record>>,
    route: impl Fn(Identity, Request) -> F,
) -> Result<Response, Status> {
    let annotations = record.as_ref().map(|record| record.annotations.clone()).unwrap_or_default();
    let barrier = ReadBarrier::passed(deadline);
    let mut filters =
        Filters { api, path, attributes, barrier, record: record.take(), classification: None };
    let served = Box::pin(filters.limit(identity, request, route));
    let answer = annotations::CURRENT.scope(annotations, served).await;
    *record = filters.record;
    answer
}

impl Filters<'_> {
    /// Applies impersonation, the tenant's allowance and flow control, then serves the request.
    async fn limit<F: Future<Output = Result<Response, Status>>>(
        &mut self,
        sender: Identity,
        mut request: Request,
        route: impl Fn(Identity, Request) -> F,
    ) -> Result<Response, Status> {
        let impersonated = authentication::impersonate(
            self.api,
            &sender,
            request.headers_mut(),
            &mut self.barrier,
        )
        .await?;
        if let (Some(record), Some(identity)) = (&mut self.record, &impersonated) {
            record.set_impersonated(identity);
        }
        let identity = impersonated.unwrap_or(sender);

        let open = self.api.tenants.admit(&*self.api.store, &identity, request.extensions())?;
        let stored_bytes = stored_footprint(self.api, self.attributes).unwrap_or(0);
        let memory = RequestMemory::new(
            open,
            head_footprint(&request),
            self.attributes.is_long_running(),
            stored_bytes,
            self.barrier.deadline,
        )?;

        self.classification = Classification::of(self.api, &identity, self.attributes);
        let seat = match &self.classification {
            Some(classification) => classification.take_seat(self.barrier.deadline.into()).await?,
            None => None,
        };

        let is_list = self.attributes.verb == "list";
        let work = pin!(self.serve(identity, request, route));
        let work = pin!(memory.scope(work));
        let mut response = match seat {
            Some(seat) => seat.hold(is_list, work).await?,
            None => work.await?,
        };
        accounted::mark(memory, &mut response);
        Ok(response)
    }

    /// Authorizes the request and routes it.
    async fn serve<F: Future<Output = Result<Response, Status>>>(
        &mut self,
        identity: Identity,
        mut request: Request,
        route: impl Fn(Identity, Request) -> F,
    ) -> Result<Response, Status> {
        // A first attempt runs without the read barrier, on a copy of the request.
        if let Some(attempt) = self.barrier.first_attempt.take().map(Arc::new) {
            if let Some(decision) = self.allow_unconfirmed(&identity).await {
                let (head, body) = request.into_parts();
                let body = RequestBody::read_bytes(body).await?;
                let mut first = Request::from_parts(head.clone(), body.clone().into());
                first.extensions_mut().insert(attempt.clone());
                let annotations =
                    self.record.as_ref().map(|record| record.annotations.lock().clone());
                if let Some(record) = &mut self.record {
                    annotate_decision(&decision);
                    first = Box::pin(record.read_request(first)).await?;
                }

                let begun = tokio::time::Instant::now();
                let answer = route(identity.clone(), first).await;
                if attempt.is_confirmed() {
                    record_confirmation(self.api, begun);
                }
                if attempt.end(&self.api.first_attempts) {
                    self.api.metrics.access.authorization(true);
                    return answer;
                }

                // Nothing was written. Begin again as if there had been no attempt.
                if let (Some(record), Some(before)) = (&self.record, annotations) {
                    *record.annotations.lock() = before;
                }
                request = Request::from_parts(head, body.into());
            }

            // The token was accepted without the barrier.
            if let Some(token) = &attempt.token {
                authentication::authenticate_token(self.api, token, &mut self.barrier).await?;
            }
        }

        let needs_create = streams::needs_create(self.attributes, self.path, request.headers());
        if self.path != HISTORY_PATH {
            authorize(self.api, &identity, self.attributes, needs_create, &mut self.barrier)
                .await?;
        }
        // The writes that a node may make without a barrier are its heartbeats and reports, which
        // must not wait.
        if self.attributes.is_write() && identity.node().is_none() {
            self.barrier
                .before_admitting(self.api)
                .await
                .map_err(|error| Status::from_read_error(&error, None))?;
        }
        if self.barrier.is_passed() {
            request.extensions_mut().insert(Confirmed);
        }

        if let Some(record) = &mut self.record {
            request = Box::pin(record.read_request(request)).await?;
        }

        let Some(permit) = self.watch_permit(&identity, &request) else {
            return route(identity, request).await;
        };
        request.extensions_mut().insert(permit.clone());
        let response = route(identity, request).await?;
        let is_stream = response.status() == http::StatusCode::OK;
        Ok(if is_stream { response.map(|events| permit.guard(events)) } else { response })
    }

    /// `None` for other requests, and for a watch that nothing stored can end.
    fn watch_permit(&self, identity: &Identity, request: &Request) -> Option<WatchPermit> {
        if self.attributes.verb != "watch" {
            return None;
        }
        let needs_right = !authorization::is_always_allowed(self.api, identity, self.attributes);
        let right = needs_right.then(|| WatchRight {
            api: self.api.clone(),
            identity: identity.clone(),
            path: self.path.to_owned(),
            query: query_of(request).to_owned(),
        });
        let token = WatchToken::of(self.api, request.extensions());
        (right.is_some() || token.is_some()).then_some(WatchPermit { right, token })
    }

    /// The decision from this member's unconfirmed state, if it allows a tenant's request.
    async fn allow_unconfirmed(&self, identity: &Identity) -> Option<Decision> {
        if !attempt_scope::is_tenant(identity) {
            return None;
        }
        let decision = authorization::chain::authorize(
            self.api,
            identity,
            self.attributes,
            self.barrier.deadline,
        )
        .await;
        decision.allowed.then_some(decision)
    }
}

/// The bytes of memory that a request's head takes. Selectors are kept both as text and as parsed
/// tokens, of some tens of bytes each.
fn head_footprint(request: &Request) -> usize {
    const QUERY_EXPANSION: usize = 16;
    let headers: usize = request.headers().values().map(http::HeaderValue::len).sum();
    headers + request.uri().path().len() + QUERY_EXPANSION * query_of(request).len()
}

/// The bytes of memory that the object which a request changes takes once it is decoded.
fn stored_footprint(api: &Api, attributes: Attributes<'_>) -> Option<usize> {
    let Attributes { group, plural, namespace, name, .. } = attributes;
    if !attributes.is_write() || name.is_empty() {
        return None;
    }

    let snapshot = api.store.snapshot();
    let builtin = api_kinds::registry::by_plural(group, plural);
    let key = match builtin {
        Some(kind) => kind.key(namespace, name),
        None if namespace.is_empty() => format!("/registry/{group}/{plural}/{name}"),
        None => format!("/registry/{group}/{plural}/{namespace}/{name}"),
    };
    Some(decoded_size::of_entry(snapshot.get(key.as_bytes())?))
}

fn barrier(api: &Api, info: &RequestInfo<'_>, query: &str) -> ReadBarrier {
    let freshness = if !info.attributes().is_resource() {
        Freshness::BestEffort
    } else if info.accepts_stale {
        Freshness::Recent
    } else {
        Freshness::Linearizable
    };

    let requested = query
        .split('&')
        .find(|pair| pair.starts_with("timeout="))
        .and_then(|pair| Query::parse(pair).ok()?.timeout);
    let limit = api.config.request_timeout;
    let timeout = requested.map_or(limit, |requested| requested.min(limit));
    ReadBarrier::new(freshness, Instant::now() + timeout)
}

/// The identity of a client without credentials. It gets a 401 unless RBAC opens the request to
/// everybody, so it cannot make a member ask the quorum or a webhook about anything else.
fn anonymous(api: &Api, path: &str, attributes: Attributes<'_>) -> Result<Identity, Status> {
    let identity = Identity::anonymous();
    let is_admitted = api.config.access.anonymous
        && api.config.access.authentication.current().admits_anonymous(path);
    if is_admitted && authorization::allowed(api, &identity, attributes) {
        Ok(identity)
    } else {
        Err(Status::unauthorized())
    }
}

async fn authorize(
    api: &Api,
    identity: &Identity,
    mut attributes: Attributes<'_>,
    needs_create: bool,
    barrier: &mut ReadBarrier,
) -> Result<(), Status> {
    let mut decision = authorization::authorize_request(api, identity, attributes, barrier).await?;
    if decision.allowed && needs_create {
        attributes.verb = "create";
        decision = authorization::authorize_request(api, identity, attributes, barrier).await?;
    }

    api.metrics.access.authorization(decision.allowed);
    annotate_decision(&decision);
    if decision.allowed {
        Ok(())
    } else {
        Err(authorization::forbidden(identity, attributes, &decision.reason))
    }
}

fn annotate_decision(decision: &Decision) {
    annotate("authorization.k8s.io/decision", if decision.allowed { "allow" } else { "forbid" });
    annotate("authorization.k8s.io/reason", &decision.reason);
}
