//! The identity of a request.

use axum::extract::Request;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::HeaderMap;
use http::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL};

use super::bearer_token;
use super::front_proxy::{self, FrontProxy};
use super::token_check::TokenError;
use super::watch_token::AcceptedToken;
use crate::authorization::read_barrier::ReadBarrier;
use crate::{Api, Identity, Status};

/// Browsers cannot set headers of a WebSocket, and send their token as a subprotocol that begins
/// with this.
const TOKEN_PROTOCOL: &str = "base64url.bearer.authorization.k8s.io.";

/// The user that a front proxy, the client certificate or the bearer token names, in this order of
/// precedence. `None` without credentials. The token moves from the headers to an extension, so
/// that no proxy passes it on.
///
/// # Errors
/// 401 for an invalid token. 503 when the store cannot be read: the token may well be valid, and a
/// 401 would make clients drop it.
pub(crate) async fn authenticate(
    api: &Api,
    request: &mut Request,
    barrier: &mut ReadBarrier,
) -> Result<Option<Identity>, Status> {
    let header_token = take_header_token(request.headers_mut());
    let protocol_token = take_protocol_token(request.headers_mut());
    let token = header_token.or(protocol_token);
    if let Some(expiry) = request.extensions().get() {
        api.metrics.access.certificate(*expiry, api.now_us());
    }

    let proxied = if request.extensions().get::<FrontProxy>().is_some() {
        front_proxy::identity(&api.config.access.request_headers, request.headers())
    } else {
        None
    };
    let of_certificate = request.extensions_mut().remove::<Identity>();
    if let Some(identity) = proxied.map(Identity::without_member_groups).or(of_certificate) {
        return Ok(Some(identity));
    }

    let Some(token) = token else { return Ok(None) };
    let identity = authenticate_token(api, &token, barrier).await?;
    request.extensions_mut().insert(AcceptedToken(token.into()));
    Ok(Some(identity))
}

/// The bearer of a token for the API.
///
/// # Errors
/// As [`authenticate`].
pub(crate) async fn authenticate_token(
    api: &Api,
    token: &str,
    barrier: &mut ReadBarrier,
) -> Result<Identity, Status> {
    match Box::pin(bearer_token::authenticate(api, token, &[], barrier)).await {
        Ok((identity, _)) => Ok(identity),
        Err(TokenError::Unverifiable(error)) => Err(Status::authenticating(&error)),
        Err(why) => {
            tracing::debug!(%why, "a token was not accepted");
            Err(Status::unauthorized())
        }
    }
}

fn take_header_token(headers: &mut HeaderMap) -> Option<String> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.trim().split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return None;
    }
    let token = token.trim().to_owned();
    headers.remove(AUTHORIZATION);
    Some(token)
}

fn take_protocol_token(headers: &mut HeaderMap) -> Option<String> {
    let lists =
        headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|value| value.to_str().ok());
    let (tokens, others): (Vec<&str>, Vec<&str>) = lists
        .flat_map(|list| list.split(','))
        .map(str::trim)
        .partition(|name| name.starts_with(TOKEN_PROTOCOL));
    let token =
        URL_SAFE_NO_PAD.decode(tokens.first()?.strip_prefix(TOKEN_PROTOCOL)?).unwrap_or_default();
    headers.insert(SEC_WEBSOCKET_PROTOCOL, others.join(", ").try_into().ok()?);
    Some(String::from_utf8_lossy(&token).into_owned())
}
