//! Lists of one level below a prefix, as of a directory.

use api_proto::v1;
use bytes::Bytes;
use tonic::{Response, Status, Streaming};

use crate::error::old_master;
use crate::masters::RetryPolicy;
use crate::store_service::{self, store_client};
use crate::{Client, Error};

/// One level below a prefix, as of one revision.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Level {
    /// The entries without a separator after the prefix, in key order.
    pub entries: Vec<v1::Entry>,
    /// The other keys up to and including that separator, each once, in order.
    pub prefixes: Vec<Bytes>,
    /// The revision of the state that was read.
    pub revision: u64,
}

impl Client {
    /// Lists one level below a prefix. With the prefix `/a/` and the separator `/`, the key `/a/b` is
    /// an entry, and `/a/c/d` gives the prefix `/a/c/`.
    ///
    /// # Errors
    /// As [`Client::get`]; `UNIMPLEMENTED` if the master runs 0.6.0 and there is a deeper level.
    pub async fn list_level(
        &self,
        prefix: impl Into<Bytes>,
        separator: impl Into<Bytes>,
    ) -> Result<Level, Error> {
        let prefix = prefix.into();
        let separator = separator.into();
        let request = v1::ListRequest {
            keys: Some(store_service::prefix(prefix.clone())),
            separator: separator.clone(),
            ..Default::default()
        };
        let is_deeper = |key: &[u8]| {
            let rest = key.get(prefix.len()..).unwrap_or_default();
            !separator.is_empty() && rest.windows(separator.len()).any(|part| part == separator)
        };
        let send = |channel, request| async move {
            let stream = store_client(channel).list(request).await?.into_inner();
            collect(stream, is_deeper).await.map(Response::new)
        };
        self.masters.call(RetryPolicy::Read, request, send).await
    }
}

async fn collect(
    mut stream: Streaming<v1::ListResponse>,
    is_deeper: impl Fn(&[u8]) -> bool,
) -> Result<Level, Status> {
    let mut level = Level::default();
    while let Some(message) = stream.message().await? {
        if message.entries.iter().any(|entry| is_deeper(&entry.key)) {
            return Err(old_master("lists of one level"));
        }
        level.entries.extend(message.entries);
        level.prefixes.extend(message.prefixes);
        level.revision = message.revision;
    }
    Ok(level)
}
