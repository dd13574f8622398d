//! The authenticator of ID tokens.

use std::sync::Arc;
use std::time::Duration;

use api_json::Value;
use api_kinds::accessors::text;

use super::configuration::{Issuer, Provider};
use super::mapping::strings;
use crate::authentication::token_check::{Bearer, TokenCheck, TokenError};
use crate::authentication::validity::EXTERNAL_RECHECK_US;
use crate::outbound::Endpoint;
use crate::token::jwt::Unverified;
use crate::{Api, Identity};

/// The timeout for each of an issuer's two documents, as in Kubernetes.
const FETCH_LIMIT: Duration = Duration::from_secs(30);
/// How far the issuer's clock may be ahead, as in Kubernetes.
const LEEWAY_S: f64 = 60.0;

pub(in crate::authentication) async fn authenticate(
    check: &mut TokenCheck<'_>,
) -> Result<Bearer, TokenError> {
    let api = check.api;
    let token = Unverified::parse(check.token).ok_or(TokenError::Foreign)?;
    let configuration = api.config.access.authentication.current();
    let mut providers = configuration.jwt.iter();
    let provider = providers
        .find(|provider| token.claims["iss"] == provider.issuer.url.as_str())
        .ok_or(TokenError::Foreign)?;

    let fetch = async {
        let keys = fetch_keys(api, &provider.issuer).await;
        keys.inspect_err(|why| {
            tracing::warn!(issuer = provider.issuer.url, why, "cannot fetch the issuer's keys")
        })
        .ok()
    };
    let identity = if provider.keys.verifies(&token, fetch).await {
        identity(provider, &token.claims, api.now_us() as f64 / 1e6)
    } else {
        Err("failed to verify signature".to_owned())
    };
    let identity = identity.map_err(|why| TokenError::Refused(format!("oidc: {why}")))?;

    // The token is valid at `exp` itself.
    let refused_from_us = (seconds(&token.claims["exp"]).unwrap_or_default() * 1e6 + 1.0) as i64;
    check.validity.until_us = Some(refused_from_us.min(api.now_us() + EXTERNAL_RECHECK_US));
    check.accept_for_api(identity)
}

/// A time in a claim. Some issuers write numbers as text.
fn seconds(claim: &Value) -> Option<f64> {
    claim.as_f64().or_else(|| claim.as_str()?.parse().ok())
}

fn identity(provider: &Provider, claims: &Value, now_s: f64) -> Result<Identity, String> {
    let found = strings(&claims["aud"], "")?;
    let wanted = &provider.issuer.audiences;
    if !found.iter().any(|audience| wanted.contains(audience)) {
        return Err(format!("expected audience in {wanted:?} got {found:?}"));
    }

    if seconds(&claims["exp"]).filter(|at_s| at_s.is_finite()).is_none_or(|at_s| at_s < now_s) {
        return Err("token is expired".to_owned());
    }
    if seconds(&claims["nbf"]).is_some_and(|at_s| at_s > now_s + LEEWAY_S) {
        return Err("token is not valid yet".to_owned());
    }

    provider.claim_validation_rules.iter().try_for_each(|rule| rule.check(claims))?;
    let identity = provider.claim_mappings.identity(claims)?;
    provider.user_validation_rules.iter().try_for_each(|rule| rule.check(&identity))?;
    Ok(identity)
}

async fn fetch_keys(api: &Api, issuer: &Issuer) -> Result<Arc<[Value]>, String> {
    let well_known =
        format!("{}/.well-known/openid-configuration", issuer.url.trim_end_matches('/'));
    let discovery =
        fetch(api, issuer, issuer.discovery_url.as_ref().unwrap_or(&well_known)).await?;
    let location = text(&discovery, "jwks_uri");
    if discovery["issuer"] != issuer.url.as_str() || !location.starts_with("https://") {
        return Err(
            "the discovery document must name this issuer, and a jwks_uri with https".to_owned()
        );
    }

    let set = fetch(api, issuer, location).await?;
    Ok(set["keys"].as_array().ok_or("the key set has no keys")?.iter().cloned().collect())
}

async fn fetch(api: &Api, issuer: &Issuer, url: &str) -> Result<Value, String> {
    let mut endpoint = Endpoint::from_url(url).map_err(|error| error.to_string())?;
    if let Some(pem) = &issuer.certificate_authority {
        endpoint = endpoint.with_ca_bundle(pem.clone().into());
    }
    let body =
        endpoint.get(api, "*/*", FETCH_LIMIT).await.map_err(|error| format!("{url}: {error}"))?;
    api_json::from_slice(&body).map_err(|error| format!("{url}: {error}"))
}
