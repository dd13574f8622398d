//! The client of a KMS v2 plugin: gRPC on a Unix socket.
//!
//! Calls are rare, and no request waits for one. So each blocks, and has a connection of its own.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use hyper_util::rt::TokioIo;
use prost::Message;
use serde::{Deserialize, Serialize};
use tokio::net::UnixStream;
use tonic::transport::Endpoint;
use tonic::{Code, Status};

/// Above what Kubernetes allows: 32 KiB of annotations, and 1 KiB each of key ID and ciphertext.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// A `kms` provider of an EncryptionConfiguration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KmsPlugin {
    /// The provider's name.
    pub name: String,
    pub(super) endpoint: String,
    pub(super) timeout_ms: u64,
}

/// A failed call to a plugin.
#[derive(Debug, thiserror::Error)]
#[error("KMS plugin {:?} at {:?}: {}", plugin.name, plugin.endpoint, reason.escape_debug())]
pub struct KmsError {
    plugin: KmsPlugin,
    reason: String,
    /// Whether the plugin is down or slow, as opposed to refusing.
    pub is_unavailable: bool,
}

/// A key as a plugin has encrypted it. On the wire it is `EncryptResponse`.
#[derive(Clone, PartialEq, Message)]
pub struct WrappedKey {
    /// The encrypted key.
    #[prost(bytes = "vec", tag = "1")]
    pub ciphertext: Vec<u8>,
    /// The ID of the key in the KMS that has encrypted it.
    #[prost(string, tag = "2")]
    pub key_id: String,
    /// What else the plugin needs to decrypt it.
    #[prost(btree_map = "string, bytes", tag = "3")]
    pub annotations: BTreeMap<String, Vec<u8>>,
}

#[derive(Message)]
struct StatusResponse {
    #[prost(string, tag = "1")]
    version: String,
    #[prost(string, tag = "2")]
    healthz: String,
    #[prost(string, tag = "3")]
    key_id: String,
}

/// `DecryptRequest`. `EncryptRequest` has the first two of its fields, and `StatusRequest` none.
#[derive(Message)]
struct Request {
    #[prost(bytes = "vec", tag = "1")]
    data: Vec<u8>,
    #[prost(string, tag = "2")]
    uid: String,
    #[prost(string, tag = "3")]
    key_id: String,
    #[prost(btree_map = "string, bytes", tag = "4")]
    annotations: BTreeMap<String, Vec<u8>>,
}

impl KmsPlugin {
    /// The file of its socket; `None` for `unix:///@name`, which is in Linux's abstract namespace.
    pub fn socket_path(&self) -> Option<String> {
        Some(self.socket_address()).filter(|address| address.starts_with('/'))
    }

    fn socket_address(&self) -> String {
        let path = self.endpoint.trim_start_matches("unix:").trim_start_matches('/');
        path.strip_prefix('@').map_or_else(|| format!("/{path}"), |name| format!("\0{name}"))
    }

    /// The name of the relay that `trireme install` sets up for its socket. It has a hash, because
    /// a socket's path is short.
    pub fn relay_name(&self) -> String {
        let hash = digest(&SHA256, self.socket_address().as_bytes());
        let number =
            u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"));
        format!("trireme-kms-{number:016x}")
    }

    /// The socket of that relay.
    pub fn relay_path(&self) -> String {
        format!("/run/{}.sock", self.relay_name())
    }

    /// Connects to the plugin, or else to its relay: the socket may be root's, or hidden from the
    /// master's unit.
    async fn connect(self) -> std::io::Result<TokioIo<UnixStream>> {
        let stream = match UnixStream::connect(self.socket_address()).await {
            Ok(stream) => stream,
            // If both fail, the plugin's own error is reported.
            Err(error) => UnixStream::connect(self.relay_path()).await.map_err(|_| error)?,
        };
        Ok(TokioIo::new(stream))
    }

    /// The ID of the key that the plugin encrypts with, if it is healthy. Blocks.
    pub fn current_key_id(&self) -> Result<String, KmsError> {
        let status: StatusResponse = self.call("Status", Request::default())?;
        if !["v2", "v2beta1"].contains(&status.version.as_str()) {
            return Err(self.error(format!("its API version is {}, not v2", status.version)));
        }
        if status.healthz != "ok" {
            return Err(self.error(format!("it is not healthy: {}", status.healthz)));
        }
        if status.key_id.is_empty() {
            return Err(self.error("its key ID is empty"));
        }
        Ok(status.key_id)
    }

    /// Encrypts a key, and checks that the plugin can decrypt it again. Blocks.
    pub(super) fn encrypt(&self, key: &[u8], key_id: &str) -> Result<WrappedKey, KmsError> {
        let request = Request {
            data: key.to_vec(),
            uid: uuid::Uuid::new_v4().to_string(),
            ..Request::default()
        };
        let wrapped: WrappedKey = self.call("Encrypt", request)?;
        if wrapped.key_id != key_id {
            return Err(self.error(format!(
                "it encrypts with the key {}, but reports {key_id}",
                wrapped.key_id
            )));
        }
        if self.decrypt(wrapped.clone())? != key {
            return Err(self.error("it does not decrypt what it has encrypted"));
        }
        Ok(wrapped)
    }

    /// Decrypts a key. Blocks.
    pub fn decrypt(&self, wrapped: WrappedKey) -> Result<Vec<u8>, KmsError> {
        let WrappedKey { ciphertext, key_id, annotations } = wrapped;
        let uid = uuid::Uuid::new_v4().to_string();
        // prost reads a message whose only field is bytes as a `Vec<u8>`.
        self.call("Decrypt", Request { data: ciphertext, uid, key_id, annotations })
    }

    pub(super) fn error(&self, reason: impl Into<String>) -> KmsError {
        KmsError { plugin: self.clone(), reason: reason.into(), is_unavailable: false }
    }

    fn call<R: Message + Default + 'static>(
        &self,
        method: &str,
        request: Request,
    ) -> Result<R, KmsError> {
        let timeout = Duration::from_millis(self.timeout_ms);
        let run = || -> Result<R, Status> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let exchange = Box::pin(self.exchange(method, request));
            let outcome = runtime.block_on(async { tokio::time::timeout(timeout, exchange).await });
            outcome
                .map_err(|_| Status::deadline_exceeded(format!("no response within {timeout:?}")))?
        };

        // On another thread, because the caller's may be running a runtime.
        let outcome = std::thread::scope(|scope| scope.spawn(run).join());
        outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map_err(|status| {
            // Only a failure of the connection has a source.
            let is_unavailable =
                matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded)
                    || status.source().is_some();
            KmsError {
                is_unavailable,
                ..self.error(format!("{method} failed: {}", status.message()))
            }
        })
    }

    async fn exchange<R: Message + Default + 'static>(
        &self,
        method: &str,
        request: Request,
    ) -> Result<R, Status> {
        let plugin = self.clone();
        let dial = tower::service_fn(move |_| plugin.clone().connect());
        let channel = Endpoint::from_static("http://localhost").connect_with_connector_lazy(dial);
        let mut client =
            tonic::client::Grpc::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
        client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;

        let path = format!("/v2.KeyManagementService/{method}")
            .try_into()
            .expect("a method's name fits a path");
        let codec = tonic_prost::ProstCodec::<Request, R>::default();
        Ok(client.unary(tonic::Request::new(request), path, codec).await?.into_inner())
    }
}
