//! Middleware for routes beside the API's own.

use std::sync::Arc;
use std::time::Instant;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;

use super::impersonation::{impersonate, impersonate_without_rbac};
use super::request_identity::authenticate;
use crate::authorization::read_barrier::{Freshness, ReadBarrier};
use crate::{Api, Identity, Status, StatusReason};

/// Gives a request its [`Identity`] and the [`Api`] as extensions; without valid credentials it has no identity.
///
/// # Errors
/// When a token cannot be checked, or an impersonation is not allowed.
pub async fn identified(State(api): State<Arc<Api>>, mut request: Request, next: Next) -> Result<Response, Status> {
    let mut barrier = ReadBarrier::new(Freshness::BestEffort, Instant::now() + api.config.request_timeout);
    let sender = match authenticate(&api, &mut request, &mut barrier).await {
        Err(status) if status.reason == StatusReason::Unauthorized => None,
        other => other?,
    };
    if let Some(sender) = sender {
        // An impersonated administrator can do more here than read metrics.
        let mut barrier = ReadBarrier::new(Freshness::Linearizable, barrier.deadline);
        let impersonated = impersonate(&api, &sender, request.headers_mut(), &mut barrier).await?;
        request.extensions_mut().insert(impersonated.unwrap_or(sender));
    }
    request.extensions_mut().insert(api);
    Ok(next.run(request).await)
}

/// Impersonation alone, for routes without an API, where nobody has a token.
///
/// # Errors
/// When the sender is no administrator.
pub async fn impersonated(mut request: Request, next: Next) -> Result<Response, Status> {
    if let Some(sender) = request.extensions_mut().remove::<Identity>() {
        let impersonated = impersonate_without_rbac(&sender, request.headers_mut())?;
        request.extensions_mut().insert(impersonated.unwrap_or(sender));
    }
    Ok(next.run(request).await)
}
