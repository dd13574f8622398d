//! The two streams that feed mirrors, of keys and of objects, in one form.

use api_proto::v1;
use bytes::Bytes;
use tonic::{Request, Response, Status, Streaming};

use crate::channel::Channel;
use crate::error::old_master;
use crate::objects::objects_client;
use crate::store_service::store_client;

/// Where a stream begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Start {
    /// `None` for the present content.
    pub(super) after: Option<u64>,
    /// The revision whose progress the master reports at once; 0 for none.
    pub(super) report_at: u64,
    /// That of the state which `after` belongs to; 0 for the present content.
    pub(super) lineage: u64,
}

/// A message of a stream.
#[derive(Debug)]
pub(super) struct Batch<K, V> {
    pub(super) events: Vec<Event<K, V>>,
    /// The end of a transaction, up to which all events have come; 0 if the message tells none.
    pub(super) progress: u64,
    /// That of the present content.
    pub(super) lineage: u64,
}

#[derive(Debug)]
pub(super) struct Event<K, V> {
    pub(super) key: K,
    /// `None` for a deletion.
    pub(super) value: Option<V>,
    /// The progress that completes the event; 0 if any does.
    pub(super) due_at: u64,
}

/// What a mirror follows.
pub(super) trait Source: Send + Sync + 'static {
    type Key: Ord + Clone + Send + Sync;
    type Value: PartialEq + Clone + Send + Sync;
    type Message: Send;

    fn open(
        &self,
        channel: Channel,
        start: Request<Start>,
    ) -> impl Future<Output = Result<Response<Streaming<Self::Message>>, Status>> + Send;

    /// `is_initial` says whether the message must be a part of the present content.
    fn decode(
        message: Self::Message,
        is_initial: bool,
    ) -> Result<Batch<Self::Key, Self::Value>, Status>;
}

/// The keys with a prefix.
pub(super) struct Keys(pub(super) v1::KeyRange);

impl Source for Keys {
    type Key = Bytes;
    type Value = v1::Entry;
    type Message = v1::WatchResponse;

    async fn open(
        &self,
        channel: Channel,
        start: Request<Start>,
    ) -> Result<Response<Streaming<Self::Message>>, Status> {
        let request = start.map(|Start { after, report_at, lineage }| v1::WatchRequest {
            keys: Some(self.0.clone()),
            after,
            with_previous: false,
            initial: after.is_none(),
            report_at,
            lineage,
        });
        store_client(channel).watch(request).await
    }

    fn decode(message: Self::Message, is_initial: bool) -> Result<Batch<Bytes, v1::Entry>, Status> {
        if is_initial && !message.initial {
            // A master of 0.6.0 ignores the field, and would seem to have no keys.
            return Err(old_master("mirrors"));
        }

        let decode = |event: v1::Event| {
            let is_put = event.kind() == v1::event::Kind::Put;
            let entry = event.entry.unwrap_or_default();
            // A slice would keep its whole message in memory.
            let key = Bytes::copy_from_slice(&entry.key);
            let value = Bytes::copy_from_slice(&entry.value);
            let entry = v1::Entry { key: key.clone(), value, ..entry };
            Event { key, due_at: entry.mod_revision, value: is_put.then_some(entry) }
        };
        let events = message.events.into_iter().map(decode).collect();
        Ok(Batch { events, progress: message.progress, lineage: message.lineage })
    }
}

/// The objects of a collection that selectors match.
pub(super) struct Objects(pub(super) v1::WatchBatchesRequest);

impl Source for Objects {
    type Key = String;
    type Value = v1::Object;
    type Message = v1::ObjectEventBatch;

    async fn open(
        &self,
        channel: Channel,
        start: Request<Start>,
    ) -> Result<Response<Streaming<Self::Message>>, Status> {
        let request = start.map(|Start { after, report_at, lineage }| v1::WatchBatchesRequest {
            after,
            report_at,
            lineage,
            ..self.0.clone()
        });
        objects_client(channel).watch_batches(request).await
    }

    fn decode(message: Self::Message, _: bool) -> Result<Batch<String, v1::Object>, Status> {
        let decode = |event: v1::ObjectEvent| {
            let exists = event.r#type() != v1::object_event::Type::Deleted;
            let object = event.object.unwrap_or_default();
            let object = v1::Object { json: Bytes::copy_from_slice(&object.json), ..object };
            Ok(Event { key: key_of(&object)?, value: exists.then_some(object), due_at: 0 })
        };
        let events = message.events.into_iter().map(decode).collect::<Result<_, Status>>()?;
        Ok(Batch { events, progress: message.progress, lineage: message.lineage })
    }
}

/// `NAMESPACE/NAME`, or the name of an object without a namespace.
fn key_of(object: &v1::Object) -> Result<String, Status> {
    let json: api_json::Value = api_json::from_slice(&object.json)
        .map_err(|error| Status::internal(format!("cannot read an object: {error}")))?;
    let name = json["metadata"]["name"].as_str().unwrap_or_default();
    Ok(match json["metadata"]["namespace"].as_str() {
        None | Some("") => name.to_owned(),
        Some(namespace) => format!("{namespace}/{name}"),
    })
}
