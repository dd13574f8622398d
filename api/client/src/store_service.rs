//! The `Store` service's client and key ranges, which reads, lists and watches share.

use api_proto::v1;
use api_proto::v1::store_client::StoreClient;
use bytes::Bytes;

use crate::channel::Channel;
use crate::masters::ANSWER_BYTES_MAX;

/// The service on one connection.
pub(crate) fn store_client(channel: Channel) -> StoreClient<Channel> {
    StoreClient::new(channel)
        .max_decoding_message_size(ANSWER_BYTES_MAX)
        .max_encoding_message_size(ANSWER_BYTES_MAX)
}

/// One key.
pub(crate) fn single_key(key: Bytes) -> v1::KeyRange {
    v1::KeyRange { start: key, end: None }
}

/// The keys with a prefix.
pub(crate) fn prefix(prefix: impl Into<Bytes>) -> v1::KeyRange {
    v1::KeyRange { start: prefix.into(), end: Some(v1::key_range::End::Prefix(true)) }
}
