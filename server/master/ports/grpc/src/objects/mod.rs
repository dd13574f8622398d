//! `trireme.v1.Objects`: each call is a request to the Kubernetes API, and so passes the same
//! filters and handlers.

mod discovery;
mod history;
mod watch;

use std::sync::Arc;

use api_json::{RawJson, json};
use api_proto::v1;
use axum::Router;
use bytes::Bytes;
use futures::stream::BoxStream;
use http::Method;
use raft_node::Node;
use serde::Deserialize;
use tonic::{Request, Response, Status};

use crate::object_call::{ObjectCall, object, object_of};
use crate::rest_call::{RestCall, invalid, parse, path, read};
use crate::target::{self, Namespace};
use crate::{response_body, status, transact};

type Answer<T> = Result<Response<T>, Status>;

pub(super) struct Service {
    /// The routes of the Kubernetes API.
    pub(super) api: Router,
    pub(super) node: Arc<Node>,
    pub(super) transactions: transact::Service,
}

impl Service {
    /// Sends a request about one object.
    async fn one(&self, request: Result<ObjectCall, Status>) -> Answer<v1::Object> {
        let ObjectCall { call, method, target } = request?;
        let response = target::send(&self.api, call, method, &target, Namespace::Required).await?;
        Ok(Response::new(object_of(response).await?))
    }
}

#[tonic::async_trait]
impl v1::objects_server::Objects for Service {
    type WatchStream = BoxStream<'static, Result<v1::ObjectEvent, Status>>;
    type WatchBatchesStream = BoxStream<'static, Result<v1::ObjectEventBatch, Status>>;

    async fn get(&self, request: Request<v1::GetObjectRequest>) -> Answer<v1::Object> {
        let (call, get) = RestCall::of(request);
        let call = call.at(&get.at)?.with("resourceVersion", &get.resource_version);
        self.one(ObjectCall::new(call, Method::GET, get.target)).await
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

    async fn watch(&self, request: Request<v1::WatchObjectsRequest>) -> Answer<Self::WatchStream> {
        Ok(response_body::stream(watch::events(&self.api, request).await?))
    }

    async fn watch_batches(
        &self,
        request: Request<v1::WatchBatchesRequest>,
    ) -> Answer<Self::WatchBatchesStream> {
        Ok(response_body::stream(watch::batches(&self.api, &self.node, request).await?))
    }

    async fn create(&self, request: Request<v1::WriteObjectRequest>) -> Answer<v1::Object> {
        let (call, write) = RestCall::of(request);
        self.one(ObjectCall::create(call, write)).await
    }

    async fn update(&self, request: Request<v1::WriteObjectRequest>) -> Answer<v1::Object> {
        let (call, write) = RestCall::of(request);
        self.one(ObjectCall::update(call, write)).await
    }

    async fn patch(&self, request: Request<v1::PatchObjectRequest>) -> Answer<v1::Object> {
        let (call, patch) = RestCall::of(request);
        self.one(ObjectCall::patch(call, patch)).await
    }

    async fn delete(&self, request: Request<v1::DeleteObjectRequest>) -> Answer<v1::Object> {
        let (call, delete) = RestCall::of(request);
        self.one(ObjectCall::delete(call, delete)).await
    }

    async fn transact(
        &self,
        request: Request<v1::TransactRequest>,
    ) -> Answer<v1::TransactResponse> {
        self.transactions.run(&self.api, request).await.map(Response::new)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_pass_on_objects_with_any_key() {
        let object = r#"{"metadata":{},"data":{"$serde_json::private::RawValue":"x"}}"#;

        let list = Bytes::from(format!(r#"{{"metadata":{{}},"items":[{object}]}}"#));
        assert_eq!(parse::<List<'_>>(&list).unwrap().items[0].get(), object);
    }
}
