//! Delegated authentication and authorization: the masters review tokens and decide. Nobody is served anonymously.

use api_json::{Value, json};
use api_kinds::path::{is_true, text};
use http::{HeaderMap, StatusCode, header};

use super::Identity;
use super::request::Refusal;
use crate::context::Context;

/// Administrators, and the masters, which have authorized their client already.
const TRUSTED_GROUPS: [&str; 3] = ["system:masters", "trireme:masters", "trireme:replicas"];

/// Checks a request for a path that begins with `first`.
pub async fn check(
    context: &Context,
    certificate: Option<Identity>,
    headers: &HeaderMap,
    first: &str,
) -> Result<(), Refusal> {
    let mut spec = match certificate {
        Some((_, groups)) if groups.iter().any(|group| TRUSTED_GROUPS.contains(&group.as_str())) => return Ok(()),
        Some((user, mut groups)) => {
            groups.push("system:authenticated".to_owned());
            json!({"user": user, "groups": groups})
        }
        None => bearer(context, headers).await?,
    };
    let (verb, subresources): (_, &[&str]) = match first {
        "stats" | "metrics" => ("get", &[first]),
        "pods" | "healthz" => ("get", &[first, "proxy"]),
        // Whatever the method: a WebSocket begins with GET.
        "exec" | "attach" | "portForward" => ("create", &["proxy"]),
        _ => ("get", &["proxy"]),
    };
    for subresource in subresources {
        spec["resourceAttributes"] = json!({"verb": verb, "version": "v1", "resource": "nodes", "subresource": subresource, "name": context.name});
        if is_true(&review(context, "authorization.k8s.io/v1", "SubjectAccessReview", &spec).await?, "allowed") {
            return Ok(());
        }
    }
    let (user, subresources) = (text(&spec, "user"), subresources.join(" "));
    Err(Refusal(
        StatusCode::FORBIDDEN,
        format!("Forbidden (user={user}, verb={verb}, resource=nodes, subresource(s)=[{subresources}])"),
    ))
}

/// The user of a bearer token, in the fields of a SubjectAccessReview.
async fn bearer(context: &Context, headers: &HeaderMap) -> Result<Value, Refusal> {
    let unauthorized = || Refusal(StatusCode::UNAUTHORIZED, "Unauthorized".to_owned());
    let token = headers
        .get(header::AUTHORIZATION)
        .and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "))
        .ok_or_else(unauthorized)?;
    let status = review(context, "authentication.k8s.io/v1", "TokenReview", &json!({"token": token})).await?;
    let user = is_true(&status, "authenticated").then_some(&status["user"]).ok_or_else(unauthorized)?;
    Ok(json!({"user": user["username"], "uid": user["uid"], "groups": user["groups"], "extra": user["extra"]}))
}

async fn review(context: &Context, version: &str, kind: &str, spec: &Value) -> Result<Value, api_kube::Error> {
    let (path, review) = (
        format!("/apis/{version}/{}s", kind.to_lowercase()),
        json!({"apiVersion": version, "kind": kind, "spec": spec}),
    );
    Ok(context.client.create(&path, &review).await?["status"].take())
}
