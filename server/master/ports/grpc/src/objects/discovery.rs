//! `trireme.v1.Objects/Discover`: the API's aggregated discovery as a flat list.

use api_json::Value;
use api_proto::v1;
use axum::Router;
use http::Method;
use tonic::Status;

use crate::rest_call::{RestCall, parse, read};

const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

pub(super) async fn resources(api: &Router, call: RestCall) -> Result<Vec<v1::Resource>, Status> {
    let mut found = Vec::new();
    for path in ["/api", "/apis"] {
        let response = call.clone().accepting(AGGREGATED).send_to(api, Method::GET, path).await?;
        let document: Value = parse(&read(response).await?)?;
        for group in items(&document["items"]) {
            for version in items(&group["versions"]) {
                let name =
                    format!("{}/{}", text(&group["metadata"]["name"]), text(&version["version"]));
                let api_version = name.trim_start_matches('/');
                let resources = items(&version["resources"]);
                found.extend(resources.map(|resource| to_message(api_version, resource)));
            }
        }
    }
    Ok(found)
}

fn to_message(api_version: &str, resource: &Value) -> v1::Resource {
    let subresources = items(&resource["subresources"]);
    v1::Resource {
        api_version: api_version.to_owned(),
        resource: text(&resource["resource"]),
        kind: text(&resource["responseKind"]["kind"]),
        namespaced: resource["scope"] == "Namespaced",
        verbs: items(&resource["verbs"]).map(text).collect(),
        subresources: subresources.map(|subresource| text(&subresource["subresource"])).collect(),
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
