//! Unary gRPC calls for CRI, CSI and probes.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint};

/// How long a call may take: the kubelet's default.
pub const CALL_LIMIT: Duration = Duration::from_secs(120);
/// The largest answer, as the kubelet's: lists of containers can be long.
const ANSWER_MAX_BYTES: usize = 16 << 20;

/// A server's refusal, or the failure to reach it.
#[derive(Debug)]
pub struct CallError(tonic::Status);

impl std::fmt::Display for CallError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0.message())
    }
}

impl std::error::Error for CallError {}

fn unavailable(message: String) -> CallError {
    CallError(tonic::Status::unavailable(message))
}

/// The gRPC code of a failed call.
pub fn code(error: &anyhow::Error) -> Option<tonic::Code> {
    error.downcast_ref::<CallError>().map(|error| error.0.code())
}

/// The code of a call that the server itself has refused. A broken connection gets a code too, but has a cause.
pub fn refusal(error: &anyhow::Error) -> Option<tonic::Code> {
    let status = &error.downcast_ref::<CallError>()?.0;
    std::error::Error::source(status).is_none().then(|| status.code())
}

/// A connection that is made with the first call, and again after it broke.
#[derive(Clone)]
pub struct Connection(Channel);

impl Connection {
    pub fn new(socket: &Path) -> Self {
        let socket = socket.to_owned();
        let dial = tower::service_fn(move |_| {
            let connecting = UnixStream::connect(socket.clone());
            async { connecting.await.map(TokioIo::new) }
        });
        Self(Endpoint::from_static("http://localhost").connect_with_connector_lazy(dial))
    }

    pub fn tcp(address: &str) -> Result<Self> {
        Ok(Self(Endpoint::from_shared(format!("http://{address}"))?.connect_lazy()))
    }

    pub async fn call<A: Message + Default>(&self, method: &str, request: impl Message, limit: Duration) -> Result<A> {
        let answer = tokio::time::timeout(limit, Box::pin(self.exchange(method, request.encode_to_vec()))).await;
        Ok(A::decode(answer.map_err(|_| unavailable(format!("no answer to {method}")))??)?)
    }

    async fn exchange(&self, method: &str, request: Vec<u8>) -> Result<bytes::Bytes> {
        let mut client = tonic::client::Grpc::new(self.0.clone()).max_decoding_message_size(ANSWER_MAX_BYTES);
        client.ready().await.map_err(|error| unavailable(format!("cannot connect: {error}")))?;
        let path = format!("/{method}").try_into()?;
        Ok(client.unary(tonic::Request::new(request), path, Encoded).await.map_err(CallError)?.into_inner())
    }
}

/// A codec of encoded messages: with it tonic's client is compiled once, not for each pair of messages.
struct Encoded;

impl tonic::codec::Codec for Encoded {
    type Encode = Vec<u8>;
    type Decode = bytes::Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl tonic::codec::Encoder for Encoded {
    type Item = Vec<u8>;
    type Error = tonic::Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut tonic::codec::EncodeBuf<'_>) -> Result<(), Self::Error> {
        bytes::BufMut::put_slice(buffer, &message);
        Ok(())
    }
}

impl tonic::codec::Decoder for Encoded {
    type Item = bytes::Bytes;
    type Error = tonic::Status;

    fn decode(&mut self, buffer: &mut tonic::codec::DecodeBuf<'_>) -> Result<Option<Self::Item>, Self::Error> {
        use bytes::Buf;
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
