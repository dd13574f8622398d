//! Documents about the API itself: discovery, OpenAPI, OpenID and `/version`.

mod aggregated;
mod catalog;
mod etag;
mod legacy;
mod openapi;
pub(crate) mod openapi_writer;
pub(crate) mod openid;

pub(crate) use catalog::{REVIEWS, is_builtin_group, local_versions};

use api_json::{Value, json};
use api_types::version::MINOR;
use axum::response::Response;
use http::{HeaderMap, StatusCode, header};
use raft_state::Snapshot;

use crate::aggregation::RemoteDocument;
use crate::request::header::text;
use crate::{Api, Status, git_version, response};

/// The document at a path; `None` where there is none.
pub(crate) async fn serve(
    api: &Api,
    path: &str,
    query: &str,
    headers: &HeaderMap,
) -> Result<Option<Response>, Status> {
    let relative = path.strip_prefix('/').unwrap_or(path).trim_end_matches('/');
    let document = match relative.split_once('/').unwrap_or((relative, "")) {
        ("openapi", rest) if !rest.is_empty() => {
            return openapi::serve(api, rest, query, headers).await.map(Some);
        }
        ("api" | "apis", _) => {
            return Ok(discovery(api, catalog::groups(api).await, relative, headers).await);
        }
        ("version", "") => version(),
        ("", "") => paths(&catalog::groups(api).await),
        _ => return Ok(openid::serve(api, path)),
    };
    Ok(Some(response::json(StatusCode::OK, document.to_string(), &[])))
}

/// A document under `/api` or `/apis`, by the definitions of a snapshot.
pub(crate) async fn serve_at(
    api: &Api,
    definitions: &Snapshot,
    path: &str,
    headers: &HeaderMap,
) -> Option<Response> {
    let groups = catalog::groups_at(&api.config, definitions);
    discovery(api, groups, path.trim_matches('/'), headers).await
}

async fn discovery(
    api: &Api,
    mut groups: Vec<catalog::Group>,
    path: &str,
    headers: &HeaderMap,
) -> Option<Response> {
    // Only `/api` and `/apis` have an aggregated form.
    let is_root = !path.contains('/');
    if !is_root || !aggregated::is_accepted(text(headers, header::ACCEPT)) {
        let document = legacy::document(api, &groups, path)?;
        return Some(response::json(StatusCode::OK, document.to_string(), &[]));
    }

    groups.retain(|group| group.name.is_empty() == (path == "api"));
    catalog::fetch_remote(api, &mut groups, RemoteDocument::Discovery).await;
    let document = aggregated::document(groups.iter()).to_string() + "\n";
    let hash = api_schema::openapi::hash(document.as_bytes());
    let body = if etag::is_known(headers, &hash) { None } else { Some(document.into()) };
    Some(etag::respond(aggregated::MEDIA_TYPE, &hash, body))
}

fn paths(groups: &[catalog::Group]) -> Value {
    let fixed = [
        "/.well-known/openid-configuration",
        "/api",
        "/apis",
        "/healthz",
        "/livez",
        "/openapi/v2",
        "/openapi/v3",
        "/openid/v1/jwks",
        "/readyz",
        "/version",
    ];
    let of_groups = catalog::versions(groups).flat_map(|(group, version)| {
        [format!("/apis/{}", group.name), format!("/{}", group.path(version))]
    });
    let paths: std::collections::BTreeSet<String> =
        of_groups.chain(fixed.map(str::to_owned)).collect();
    json!({"paths": paths})
}

fn version() -> Value {
    json!({
        "major": "1",
        "minor": MINOR.to_string(),
        "gitVersion": git_version(),
        "gitCommit": "",
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": "none",
        "compiler": "rustc",
        "platform": "linux/amd64",
        "emulationMajor": "1",
        "emulationMinor": MINOR.to_string(),
        "minCompatibilityMajor": "1",
        "minCompatibilityMinor": (MINOR - 1).to_string(),
    })
}
