//! A request about one object within a transaction: it passes REST's filters, and its audit record
//! stays open until the transaction has an outcome.

use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use http::request::Parts;
use parking_lot::Mutex;

use super::call::{AUDIT_KEY, Call};
use crate::access::filters;
use crate::audit::record::Record;
use crate::authorization::request_info::RequestInfo;
use crate::request::query::query_of;
use crate::request::{Context, Query, Resource, Verb, info};
use crate::response::negotiation::Accept;
use crate::router::objects;
use crate::{Identity, Status, custom};

pub(super) struct ObjectRequest {
    head: Parts,
    body: Bytes,
    /// Decoded.
    pub(super) path: String,
    /// `None` before the first pass, and if the audit policy wants none.
    record: Option<Box<Record>>,
}

/// A request that has passed the filters and the router's checks.
pub(super) struct Routed {
    pub(super) context: Context,
    pub(super) verb: Verb,
    pub(super) name: String,
    pub(super) subresource: String,
    pub(super) query: Query,
    pub(super) request: Request,
}

impl ObjectRequest {
    pub(super) fn new(request: http::Request<Bytes>) -> Result<Self, Status> {
        let (head, body) = request.into_parts();
        let path = info::decode(head.uri.path())?.into_owned();
        Ok(Self { head, body, path, record: None })
    }

    pub(super) fn body_bytes(&self) -> usize {
        self.body.len()
    }

    /// Hands the request to `serve` if it passes the filters. The outer error is a refusal by them
    /// or by the router. A request may pass several times, and has one audit record.
    pub(super) async fn pass<T, F: Future<Output = T>>(
        &mut self,
        call: &Call,
        serve: impl Fn(Routed) -> F,
    ) -> Result<T, Status> {
        let Call { api, identity, deadline, .. } = call;
        let path = self.path.as_str();
        let request = Request::from_parts(self.head.clone(), self.body.clone().into());
        let info = RequestInfo::new(request.method(), path, query_of(&request));
        let attributes = info.attributes();
        if self.record.is_none() {
            let sender = call.impersonator.as_ref().unwrap_or(identity);
            self.record = Record::begin(api, Some(sender), attributes, &request);
            if let Some(record) = &mut self.record {
                record.annotations.lock().insert(AUDIT_KEY.to_owned(), call.audit_id.clone());
                if call.impersonator.is_some() {
                    record.set_impersonated(identity);
                }
            }
        }

        let served = Mutex::new(None);
        let route = |identity, request| async {
            let result = serve(route(call, identity, path, request).await?).await;
            *served.lock() = Some(result);
            Ok(Response::default())
        };
        let target = (path, attributes);
        let record = &mut self.record;
        filters::apply_within(api, target, identity.clone(), request, *deadline, record, route)
            .await?;
        served.into_inner().ok_or_else(|| Status::internal("a request was not routed"))
    }

    /// Ends the audit record with the response that the client gets.
    pub(super) fn respond(&mut self, response: Response) -> Response {
        match self.record.take() {
            Some(record) => record.respond(Ok(response)),
            None => response,
        }
    }

    /// Ends the audit record with a failure.
    pub(super) fn fail(&mut self, status: &Status) {
        if let Some(record) = self.record.take() {
            drop(record.respond(Err(status.clone())));
        }
    }
}

async fn route(
    call: &Call,
    identity: Identity,
    path: &str,
    request: Request,
) -> Result<Routed, Status> {
    let resource = Resource::parse(path).ok_or_else(Status::no_such_path)?;
    let query = Query::parse(query_of(&request))?;
    let found = custom::resolve(&call.api, &resource).await?;
    let accept = Accept { header: "", serves_cbor: false };
    let (mut context, verb, _) =
        objects::begin(&call.api, identity, found, resource, accept, &query, &request)?;
    context.deadline = call.deadline;
    let name = resource.name.to_owned();
    let subresource = resource.subresource.to_owned();
    Ok(Routed { context, verb, name, subresource, query, request })
}
