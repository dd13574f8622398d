//! Delegated authentication and authorization: the masters review tokens and decide. Nobody is
//! served anonymously.

use api_types::authentication::TokenReview;
use api_types::authorization::{SubjectAccessReview, SubjectAccessReviewSpec};
use api_types::{View, fill, typed};
use http::{HeaderMap, StatusCode, header};

use super::Identity;
use super::request::Refusal;
use crate::context::Context;

/// Administrators, and the masters, which have authorized their client already.
const TRUSTED_GROUPS: [&str; 3] = ["system:masters", "trireme:masters", "trireme:replicas"];

/// Checks a request, by the first segment of its path.
pub async fn check(
    context: &Context,
    certificate: Option<Identity>,
    headers: &HeaderMap,
    first_segment: &str,
) -> Result<(), Refusal> {
    let spec = match certificate {
        Some((_, groups))
            if groups.iter().any(|group| TRUSTED_GROUPS.contains(&group.as_str())) =>
        {
            return Ok(());
        }
        Some((user, mut groups)) => {
            groups.push("system:authenticated".to_owned());
            typed!(SubjectAccessReviewSpec { user, groups })
        }
        None => bearer(context, headers).await?,
    };

    // The subresources follow the table in Kubernetes' "Kubelet authentication/authorization".
    let (verb, subresources): (_, &[&str]) = match first_segment {
        "stats" | "metrics" => ("get", &[first_segment]),
        "logs" => ("get", &["log"]),
        "pods" | "healthz" | "configz" => ("get", &[first_segment, "proxy"]),
        "runningpods" => ("get", &["pods", "proxy"]),
        // Whatever the method: a WebSocket begins with GET.
        "exec" | "attach" | "portForward" | "trireme" => ("create", &["proxy"]),
        _ => ("get", &["proxy"]),
    };

    let mut review = typed!(SubjectAccessReview {
        api_version: "authorization.k8s.io/v1",
        kind: "SubjectAccessReview",
        spec
    });
    for subresource in subresources {
        fill!(review, spec: { resource_attributes: { verb, version: "v1", resource: "nodes", subresource, name: context.name } });
        let answer = context
            .client
            .create("/apis/authorization.k8s.io/v1/subjectaccessreviews", review.json())
            .await?;
        if SubjectAccessReview::of(&answer).status().allowed() == Some(true) {
            return Ok(());
        }
    }

    let user = spec.user();
    let subresources = subresources.join(" ");
    Err(Refusal(
        StatusCode::FORBIDDEN,
        format!(
            "Forbidden (user={user}, verb={verb}, resource=nodes, subresource(s)=[{subresources}])"
        ),
    ))
}

/// The user of a bearer token, in the fields of a SubjectAccessReview.
async fn bearer(
    context: &Context,
    headers: &HeaderMap,
) -> Result<SubjectAccessReviewSpec, Refusal> {
    let unauthorized = || Refusal(StatusCode::UNAUTHORIZED, "Unauthorized".to_owned());
    let token = headers
        .get(header::AUTHORIZATION)
        .and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "))
        .ok_or_else(unauthorized)?;
    let review = typed!(TokenReview {
        api_version: "authentication.k8s.io/v1",
        kind: "TokenReview",
        spec: { token }
    });
    let answer =
        context.client.create("/apis/authentication.k8s.io/v1/tokenreviews", review.json()).await?;

    let status = TokenReview::of(&answer).status();
    if status.authenticated() != Some(true) {
        return Err(unauthorized());
    }
    let user = status.user();
    Ok(typed!(SubjectAccessReviewSpec {
        user: user.username(),
        uid: user.uid(),
        groups: user.groups(),
        extra: user.extra()
    }))
}
