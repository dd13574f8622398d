//! Watches of objects: the lines of a watch in REST, as messages.

use api_json::{RawJson, Value};
use api_proto::v1;
use api_proto::v1::object_event::Type;
use axum::Router;
use axum::body::BodyDataStream;
use bytes::{Bytes, BytesMut};
use futures::{Stream, TryStreamExt, stream};
use http::Method;
use prost::Message;
use raft_node::Node;
use serde::Deserialize;
use tonic::{Request, Status};

use crate::lineage;
use crate::messages::MESSAGE_BYTES;
use crate::object_call::object;
use crate::rest_call::{RestCall, failure, invalid, parse};
use crate::target::{self, Namespace};

/// The messages of `Watch`.
pub(super) async fn events(
    api: &Router,
    mut request: Request<v1::WatchObjectsRequest>,
) -> Result<impl Stream<Item = Result<v1::ObjectEvent, Status>> + use<>, Status> {
    let begins_now = request.get_ref().resource_version.is_empty();
    if request.get_ref().resource_version == "0" {
        // In REST, "0" allows a stale state. Without a version, a watch begins with the latest.
        request.get_mut().resource_version.clear();
        request.extensions_mut().insert(api_rest::ResumableWatch);
    }
    let (call, watch) = RestCall::of(request);
    let call = call.with_if(begins_now, "sendInitialEvents", "false").with_if(
        begins_now,
        "resourceVersionMatch",
        "NotOlderThan",
    );
    Ok(stream::try_unfold(Events::open(api, call, watch).await?, Events::next))
}

/// The messages of `WatchBatches`.
pub(super) async fn batches(
    api: &Router,
    node: &Node,
    mut request: Request<v1::WatchBatchesRequest>,
) -> Result<impl Stream<Item = Result<v1::ObjectEventBatch, Status>> + use<>, Status> {
    let report_at = request.get_ref().report_at;
    request.extensions_mut().insert(api_rest::BatchedWatch { report_at });
    let (call, watch) = RestCall::of(request);
    let v1::WatchBatchesRequest { target, label_selector, field_selector, after, lineage, .. } =
        watch;
    // REST gives 0 another meaning, and the first revision has no event.
    let resource_version = after.map(|after| after.max(1).to_string()).unwrap_or_default();
    let watch =
        v1::WatchObjectsRequest { target, resource_version, label_selector, field_selector };
    let events = Events::open(api, call, watch).await?;
    lineage::check(node, lineage)?;
    let lineage = lineage::id(node);
    let batches = stream::try_unfold(events, Events::next_batch);
    Ok(batches.map_ok(move |batch| v1::ObjectEventBatch { lineage, ..batch }))
}

/// The events of a watch's response, one a line.
struct Events {
    body: BodyDataStream,
    pending: BytesMut,
}

impl Events {
    async fn open(
        api: &Router,
        call: RestCall,
        watch: v1::WatchObjectsRequest,
    ) -> Result<Self, Status> {
        let target = watch
            .target
            .filter(|target| target.subresource.is_empty())
            .ok_or_else(|| invalid("target.subresource must be empty for a watch"))?;
        let call = call
            .with("watch", "true")
            .with("allowWatchBookmarks", "true")
            .with("resourceVersion", &watch.resource_version)
            .with("labelSelector", &watch.label_selector)
            .with("fieldSelector", &watch.field_selector);
        let response = target::send(api, call, Method::GET, &target, Namespace::Optional).await?;
        Ok(Self { body: response.into_body().into_data_stream(), pending: BytesMut::new() })
    }

    /// The events up to the next bookmark, or as many as fill a message.
    async fn next_batch(mut self) -> Result<Option<(v1::ObjectEventBatch, Self)>, Status> {
        let mut batch = v1::ObjectEventBatch::default();
        let mut bytes = 0;
        while bytes < MESSAGE_BYTES {
            let Some((event, rest)) = self.next().await? else { return Ok(None) };
            self = rest;
            if event.r#type() == Type::Bookmark {
                let revision = event.object.unwrap_or_default().resource_version;
                batch.progress = parse(revision.as_bytes())?;
                break;
            }
            bytes += event.encoded_len();
            batch.events.push(event);
        }
        Ok(Some((batch, self)))
    }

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

fn event(line: &Bytes) -> Result<v1::ObjectEvent, Status> {
    #[derive(Deserialize)]
    struct Event<'a> {
        r#type: &'a str,
        #[serde(borrow)]
        object: RawJson<'a>,
    }
    let event: Event<'_> = parse(line)?;
    let json = line.slice_ref(event.object.get().as_bytes());
    let Some(known) = Type::from_str_name(event.r#type) else {
        let status: Value = parse(&json)?;
        return Err(failure(status["code"].as_u64().unwrap_or_default(), &status));
    };
    Ok(v1::ObjectEvent { r#type: known.into(), object: Some(object(json)?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_pass_on_objects_with_any_key() {
        let object = r#"{"metadata":{},"data":{"$serde_json::private::RawValue":"x"}}"#;
        let line = Bytes::from(format!(r#"{{"type":"ADDED","object":{object}}}"#));
        assert_eq!(event(&line).unwrap().object.unwrap().json, object);
    }
}
