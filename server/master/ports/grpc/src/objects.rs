//! `trireme.v1.Objects`: each call is a request to the Kubernetes API, and so passes the same
//! filters and handlers.

use api_json::{RawJson, Value, json};
use api_proto::v1;
use api_proto::v1::patch_object_request::Type as PatchType;
use axum::Router;
use axum::body::BodyDataStream;
use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use futures::stream::{self, BoxStream};
use http::Method;
use serde::Deserialize;
use tonic::{Request, Response, Status};

use crate::rest_call::{RestCall, failure, invalid, parse, path, read};
use crate::target::{self, Namespace};
use crate::{discovery, history, response_body, status};

const JSON: &str = "application/json";

type Answer<T> = Result<Response<T>, Status>;

pub(super) struct Service {
    /// The routes of the Kubernetes API.
    pub(super) api: Router,
}

impl Service {
    /// Sends a request about one object.
    async fn one(
        &self,
        call: RestCall,
        method: Method,
        target: Option<v1::ObjectRef>,
    ) -> Answer<v1::Object> {
        let mut target = target.unwrap_or_default();
        if method == Method::POST && target.subresource.is_empty() {
            target.name.clear();
        } else if target.name.is_empty() {
            return Err(invalid("target.name is required"));
        }

        let response = target::send(&self.api, call, method, &target, Namespace::Required).await?;
        // A warning of Kubernetes is `299 - "text"`.
        let headers = response.headers().get_all(http::header::WARNING).iter();
        let warnings = headers
            .filter_map(|value| parse(value.as_bytes().strip_prefix(b"299 - ")?).ok())
            .collect();
        Ok(Response::new(v1::Object { warnings, ..object(read(response).await?)? }))
    }
}

#[tonic::async_trait]
impl v1::objects_server::Objects for Service {
    type WatchStream = BoxStream<'static, Result<v1::ObjectEvent, Status>>;

    async fn get(&self, request: Request<v1::GetObjectRequest>) -> Answer<v1::Object> {
        let (call, get) = RestCall::of(request);
        let call = call.at(&get.at)?.with("resourceVersion", &get.resource_version);
        self.one(call, Method::GET, get.target).await
    }

    async fn list(&self, request: Request<v1::ListObjectsRequest>) -> Answer<v1::ObjectList> {
        let (call, list) = RestCall::of(request);
        let target = list
            .target
            .filter(|target| target.name.is_empty())
            .ok_or_else(|| invalid("target.name must be empty for a list"))?;
        // Later pages have the version of the first.
        let has_version = !list.resource_version.is_empty() && list.continue_token.is_empty();
        let call = call
            .at(&list.at)?
            .with_if(has_version, "resourceVersion", &list.resource_version)
            .with_if(has_version, "resourceVersionMatch", "NotOlderThan")
            .with("labelSelector", &list.label_selector)
            .with("fieldSelector", &list.field_selector)
            .with("continue", &list.continue_token);

        let discovery = call.with_same_credentials();
        let body = match call.page(&self.api, &path(&target)?, list.limit).await {
            Ok(body) => body,
            Err(refusal) => {
                let namespace = Namespace::Optional;
                return Err(
                    target::explain(&self.api, discovery, &target, namespace, refusal).await
                );
            }
        };

        let List { kind, api_version, metadata, items } = parse(&body)?;
        // REST leaves `kind` and `apiVersion` out of the items of built-in kinds. Here each item
        // has them.
        let type_fields = format!(
            r#"{{"kind":{},"apiVersion":{},"#,
            json!(kind.strip_suffix("List")),
            json!(api_version)
        );
        let typed = |item: &[u8]| match item.strip_prefix(b"{") {
            Some(rest) if rest.starts_with(br#""metadata":"#) => {
                Bytes::from([type_fields.as_bytes(), rest].concat())
            }
            _ => body.slice_ref(item),
        };
        let items = items
            .iter()
            .map(|item| object(typed(item.get().as_bytes())))
            .collect::<Result<_, _>>()?;
        Ok(Response::new(v1::ObjectList {
            items,
            resource_version: metadata.resource_version,
            continue_token: metadata.r#continue,
        }))
    }

    async fn watch(
        &self,
        mut request: Request<v1::WatchObjectsRequest>,
    ) -> Answer<Self::WatchStream> {
        let begins_now = request.get_ref().resource_version.is_empty();
        if request.get_ref().resource_version == "0" {
            // In REST, "0" allows a stale state. Without a version, a watch begins with the latest.
            request.get_mut().resource_version.clear();
            request.extensions_mut().insert(api_rest::ResumableWatch);
        }
        let (call, watch) = RestCall::of(request);
        let target = watch
            .target
            .filter(|target| target.subresource.is_empty())
            .ok_or_else(|| invalid("target.subresource must be empty for a watch"))?;

        let call = call
            .with("watch", "true")
            .with("allowWatchBookmarks", "true")
            .with("resourceVersion", &watch.resource_version)
            .with_if(begins_now, "sendInitialEvents", "false")
            .with_if(begins_now, "resourceVersionMatch", "NotOlderThan")
            .with("labelSelector", &watch.label_selector)
            .with("fieldSelector", &watch.field_selector);

        let response =
            target::send(&self.api, call, Method::GET, &target, Namespace::Optional).await?;
        let body = response.into_body().into_data_stream();
        let events = Events { body, pending: BytesMut::new() };
        Ok(response_body::stream(stream::try_unfold(events, Events::next)))
    }

    async fn create(&self, request: Request<v1::WriteObjectRequest>) -> Answer<v1::Object> {
        let (call, write) = RestCall::of(request);
        let call = call.with_options(write.options).with_body(JSON, write.json);
        self.one(call, Method::POST, write.target).await
    }

    async fn update(&self, request: Request<v1::WriteObjectRequest>) -> Answer<v1::Object> {
        let (call, write) = RestCall::of(request);
        let call = call.with_options(write.options).with_body(JSON, write.json);
        self.one(call, Method::PUT, write.target).await
    }

    async fn patch(&self, request: Request<v1::PatchObjectRequest>) -> Answer<v1::Object> {
        let (call, patch) = RestCall::of(request);
        let patch_type =
            PatchType::try_from(patch.r#type).map_err(|error| invalid(format!("type: {error}")))?;
        let media_type = match patch_type {
            PatchType::Merge => "application/merge-patch+json",
            PatchType::Json => "application/json-patch+json",
            PatchType::StrategicMerge => "application/strategic-merge-patch+json",
            PatchType::Apply => "application/apply-patch+yaml",
        };
        let call = call.with_options(patch.options).with_if(patch.force, "force", "true");
        self.one(call.with_body(media_type, patch.patch), Method::PATCH, patch.target).await
    }

    async fn delete(&self, request: Request<v1::DeleteObjectRequest>) -> Answer<v1::Object> {
        let (call, delete) = RestCall::of(request);
        let given = |text: String| Some(text).filter(|text| !text.is_empty());
        let options = json!({
            "dryRun": delete.dry_run.then_some(["All"]),
            "gracePeriodSeconds": delete.grace_period_seconds,
            "propagationPolicy": given(delete.propagation_policy),
            "preconditions": {"uid": given(delete.uid), "resourceVersion": given(delete.resource_version)},
        });
        self.one(call.with_body(JSON, options.to_string().into()), Method::DELETE, delete.target)
            .await
    }

    async fn delete_collection(
        &self,
        request: Request<v1::DeleteCollectionRequest>,
    ) -> Answer<v1::DeleteCollectionResponse> {
        let (call, delete) = RestCall::of(request);
        let target = delete.target.unwrap_or_default();
        if !target.name.is_empty() {
            return Err(invalid("target.name must be empty"));
        }

        let grace_period = delete.grace_period_seconds.map(|seconds| seconds.to_string());
        let call = call
            .with("labelSelector", &delete.label_selector)
            .with("fieldSelector", &delete.field_selector)
            .with_if(delete.dry_run, "dryRun", "All")
            .with("propagationPolicy", &delete.propagation_policy)
            .with("gracePeriodSeconds", &grace_period.unwrap_or_default());
        let sent =
            target::send(&self.api, call, Method::DELETE, &target, Namespace::Required).await;
        // A failed call may have deleted a part of the collection.
        let response = sent.map_err(|mut failure| {
            failure.metadata_mut().remove(status::APPLIED);
            failure
        })?;
        Ok(Response::new(v1::DeleteCollectionResponse { deleted: count_items(response).await? }))
    }

    async fn discover(
        &self,
        request: Request<v1::DiscoverRequest>,
    ) -> Answer<v1::DiscoverResponse> {
        let (call, _) = RestCall::of(request);
        Ok(Response::new(v1::DiscoverResponse {
            resources: discovery::resources(&self.api, call).await?,
        }))
    }

    async fn history(&self, request: Request<v1::HistoryRequest>) -> Answer<v1::HistoryPage> {
        history::page(&self.api, request).await.map(Response::new)
    }

    async fn purge_history(
        &self,
        request: Request<v1::HistorySelector>,
    ) -> Answer<v1::PurgeHistoryResponse> {
        history::purge(&self.api, request).await.map(Response::new)
    }
}

/// The events of a watch's response, one a line.
struct Events {
    body: BodyDataStream,
    pending: BytesMut,
}

impl Events {
    async fn next(mut self) -> Result<Option<(v1::ObjectEvent, Self)>, Status> {
        let mut searched = 0;
        loop {
            if let Some(end) = self.pending[searched..].iter().position(|byte| *byte == b'\n') {
                let line = self.pending.split_to(searched + end + 1).freeze();
                if self.pending.is_empty() {
                    // An idle watch keeps no buffer.
                    self.pending = BytesMut::new();
                }
                return Ok(Some((event(&line)?, self)));
            }

            searched = self.pending.len();
            let chunk = self.body.try_next().await;
            match chunk.map_err(|error| Status::unavailable(error.to_string()))? {
                Some(more) => self.pending.extend_from_slice(&more),
                None => return Ok(None),
            }
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    resource_version: String,
    r#continue: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct List<'a> {
    #[serde(default)]
    kind: String,
    #[serde(default)]
    api_version: String,
    metadata: Metadata,
    #[serde(borrow)]
    items: Vec<RawJson<'a>>,
}

/// The length of a list. Only the response of an aggregated API must be read for it.
async fn count_items(response: axum::response::Response) -> Result<u64, Status> {
    if let Some(api_rest::ItemCount(count)) = response.extensions().get() {
        return Ok(*count as u64);
    }
    Ok(parse::<List<'_>>(&read(response).await?)?.items.len() as u64)
}

fn event(line: &Bytes) -> Result<v1::ObjectEvent, Status> {
    #[derive(Deserialize)]
    struct Event<'a> {
        r#type: &'a str,
        #[serde(borrow)]
        object: RawJson<'a>,
    }
    let event: Event<'_> = parse(line)?;
    let json = line.slice_ref(event.object.get().as_bytes());
    let Some(known) = v1::object_event::Type::from_str_name(event.r#type) else {
        let status: Value = parse(&json)?;
        return Err(failure(status["code"].as_u64().unwrap_or_default(), &status));
    };
    Ok(v1::ObjectEvent { r#type: known.into(), object: Some(object(json)?) })
}

fn object(json: Bytes) -> Result<v1::Object, Status> {
    #[derive(Deserialize)]
    struct Head {
        #[serde(default)]
        metadata: Metadata,
    }
    Ok(v1::Object {
        resource_version: parse::<Head>(&json)?.metadata.resource_version,
        json,
        warnings: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_and_events_pass_on_objects_with_any_key() {
        let object = r#"{"metadata":{},"data":{"$serde_json::private::RawValue":"x"}}"#;

        let list = Bytes::from(format!(r#"{{"metadata":{{}},"items":[{object}]}}"#));
        assert_eq!(parse::<List<'_>>(&list).unwrap().items[0].get(), object);

        let line = Bytes::from(format!(r#"{{"type":"ADDED","object":{object}}}"#));
        assert_eq!(event(&line).unwrap().object.unwrap().json, object);
    }
}
