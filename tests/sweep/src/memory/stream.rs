//! A response that is read message by message: the lines of a REST watch, or the messages of gRPC.

use anyhow::{Context, Result, bail, ensure};
use api_proto::etcd::etcdserverpb::WatchResponse;
use http::HeaderMap;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use prost::Message;
use prost::bytes::{Bytes, BytesMut};
use tests_e2e::Client;

use super::call::{Call, GRPC};

/// A flag and a length precede each message of gRPC.
const PREFIX_BYTES: usize = 5;

pub(super) struct Stream {
    body: Incoming,
    buffer: BytesMut,
    is_grpc: bool,
    is_etcd: bool,
}

impl Stream {
    /// Fails if the master refuses the call.
    pub(super) async fn open(client: &Client, call: &Call) -> Result<Self> {
        let response = client
            .open(call.method.clone(), &call.path, call.content_type, call.body.clone())
            .await?;
        let (head, body) = response.into_parts();
        if !head.status.is_success() {
            let message = body.collect().await?.to_bytes();
            bail!("{}: {:.300}", head.status, String::from_utf8_lossy(&message));
        }
        ensure!(!head.headers.contains_key("grpc-status"), "{}", grpc_status(&head.headers));
        Ok(Self {
            body,
            buffer: BytesMut::new(),
            is_grpc: call.content_type == GRPC,
            is_etcd: call.is_for_etcd(),
        })
    }

    /// Opens a watch, and waits until the master confirms it.
    pub(super) async fn watch(client: &Client, call: &Call) -> Result<Self> {
        let mut stream = Self::open(client, call).await?;
        if stream.is_grpc {
            stream.next_of_watch().await?;
        }
        Ok(stream)
    }

    /// As [`Self::next`], but a message that ends the watch is an error.
    pub(super) async fn next_of_watch(&mut self) -> Result<Bytes> {
        let message = self.next().await?;
        if self.is_etcd {
            let WatchResponse { canceled, cancel_reason, compact_revision, .. } =
                WatchResponse::decode(message.clone())?;
            ensure!(compact_revision == 0, "the watch was cancelled as compacted");
            ensure!(!canceled, "the watch was cancelled: {cancel_reason}");
        }
        ensure!(
            !message.starts_with(br#"{"type":"ERROR""#),
            "the watch ended: {:.300}",
            String::from_utf8_lossy(&message)
        );
        Ok(message)
    }

    /// The next message. The end of the response is an error.
    pub(super) async fn next(&mut self) -> Result<Bytes> {
        loop {
            if let Some(message) = self.take_message() {
                return Ok(message);
            }
            let frame = self
                .body
                .frame()
                .await
                .context("the stream ended")?
                .context("the stream broke off")?;
            match frame.into_data() {
                Ok(data) => self.buffer.extend_from_slice(&data),
                Err(frame) => {
                    bail!(
                        "the stream ended with {}",
                        grpc_status(&frame.into_trailers().unwrap_or_default())
                    )
                }
            }
        }
    }

    fn take_message(&mut self) -> Option<Bytes> {
        if !self.is_grpc {
            let end = self.buffer.iter().position(|byte| *byte == b'\n')?;
            return Some(self.buffer.split_to(end + 1).freeze());
        }
        let [_, length @ ..] = *self.buffer.first_chunk::<PREFIX_BYTES>()?;
        let end = PREFIX_BYTES + u32::from_be_bytes(length) as usize;
        (self.buffer.len() >= end).then(|| self.buffer.split_to(end).freeze().slice(PREFIX_BYTES..))
    }
}

fn grpc_status(metadata: &HeaderMap) -> String {
    match tonic::Status::from_header_map(metadata) {
        Some(status) => format!("{:?}: {}", status.code(), status.message()),
        None => "no gRPC status".to_owned(),
    }
}
