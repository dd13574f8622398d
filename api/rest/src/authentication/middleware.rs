//! Authentication for routes other than the API's own.

use std::sync::Arc;
use std::time::Instant;

use api_memory::{MemoryStage, Reservation};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;

use super::impersonation::{impersonate, impersonate_without_rbac};
use super::request_identity::authenticate;
use crate::audit::record::Record;
use crate::audit::{annotations, grpc_call};
use crate::authorization::read_barrier::{Freshness, ReadBarrier};
use crate::authorization::with_policy;
use crate::request::body;
use crate::{Api, Identity, Status, StatusReason};

/// A request extension: the sender, if the request's [`Identity`] is another user's.
#[derive(Clone)]
pub(crate) struct Impersonator(pub(crate) Identity);

/// Gives a request its [`Identity`] and the [`Api`] as extensions; without valid credentials it has
/// no identity. An [`AuditedCall`](crate::access::AuditedCall) is recorded.
///
/// # Errors
/// When a token cannot be checked, or an impersonation is not allowed.
pub async fn identified(
    State(api): State<Arc<Api>>,
    mut request: Request,
    next: Next,
) -> Result<Response, Status> {
    let mut barrier =
        ReadBarrier::new(Freshness::BestEffort, Instant::now() + api.config.request_timeout);
    let sender = match authenticate(&api, &mut request, &mut barrier).await {
        Err(status) if status.reason == StatusReason::Unauthorized => Ok(None),
        other => other,
    };

    let identity = sender.as_ref().ok().and_then(Option::as_ref);
    let Some(mut record) = grpc_call::begin(&api, identity, &request) else {
        return serve(api, sender?, barrier.deadline, None, request, next).await;
    };
    let record_annotations = record.annotations.clone();
    let serving =
        async { serve(api, sender?, barrier.deadline, Some(&mut record), request, next).await };
    let answer = Box::pin(annotations::CURRENT.scope(record_annotations, serving)).await;
    Ok(grpc_call::end(*record, answer))
}

/// Applies impersonation, and passes the request on.
async fn serve(
    api: Arc<Api>,
    sender: Option<Identity>,
    deadline: Instant,
    record: Option<&mut Record>,
    mut request: Request,
    next: Next,
) -> Result<Response, Status> {
    if let Some(sender) = sender {
        // An impersonated administrator can do more here than read metrics.
        let mut barrier = ReadBarrier::new(Freshness::Linearizable, deadline);
        let impersonated = impersonate(&api, &sender, request.headers_mut(), &mut barrier).await?;
        if let (Some(record), Some(identity)) = (record, &impersonated) {
            record.set_impersonated(identity);
        }
        if impersonated.is_some() {
            request.extensions_mut().insert(Impersonator(sender.clone()));
        }
        request.extensions_mut().insert(impersonated.unwrap_or(sender));
    }
    request.extensions_mut().insert(api);
    Ok(next.run(request).await)
}

impl Api {
    /// Authenticates a request, and only then reads its body: for protocols in which the body says
    /// what is asked for. The request that is returned has its sender's [`Identity`] as an
    /// extension, unless that is anonymous. The reservation covers its body.
    ///
    /// # Errors
    /// Without valid credentials, and when the body is too large or too slow.
    pub async fn read_authenticated(
        self: &Arc<Self>,
        mut request: Request,
        bytes_max: usize,
        deadline: Instant,
    ) -> Result<(Request, Reservation), Status> {
        let mut barrier = ReadBarrier::new(Freshness::Linearizable, deadline);
        let sender = authenticate(self, &mut request, &mut barrier).await.and_then(|sender| {
            let is_open = || {
                self.config.access.anonymous
                    && with_policy(self, |rbac| rbac.opens_objects_to_anonymous())
            };
            if sender.is_some() || is_open() { Ok(sender) } else { Err(Status::unauthorized()) }
        });
        let sender = sender.inspect_err(|status| {
            self.metrics.access.authentication(false);
            grpc_call::record_failed_login(self, &request, status);
        })?;

        let open = self.tenants.admit(
            &*self.store,
            sender.as_ref().unwrap_or(&Identity::anonymous()),
            request.extensions(),
        )?;
        let (mut head, sent) = request.into_parts();
        if let Some(sender) = sender {
            head.extensions.insert(sender);
        }
        let mut reservation = open.account.empty(MemoryStage::Data);
        let body = body::read(sent, bytes_max, deadline, &mut reservation).await?;
        Ok((Request::from_parts(head, body.into()), reservation))
    }
}

/// Applies impersonation on routes without an API, where no token can be checked.
///
/// # Errors
/// When the sender is not an administrator.
pub async fn impersonated(mut request: Request, next: Next) -> Result<Response, Status> {
    if let Some(sender) = request.extensions_mut().remove::<Identity>() {
        let impersonated = impersonate_without_rbac(&sender, request.headers_mut())?;
        request.extensions_mut().insert(impersonated.unwrap_or(sender));
    }
    Ok(next.run(request).await)
}
