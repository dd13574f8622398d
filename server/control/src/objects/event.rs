//! The fields of an Event that controllers read.

use std::borrow::Cow;

use api_kinds::time;
use raft_state::Revision;
use serde::Deserialize;

use super::{Meta, meta};

/// The metadata of an Event, and its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventTime {
    /// Metadata.
    pub meta: Meta,
    /// The last timestamp, microseconds since the Unix epoch.
    pub last_us: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct EventJson<'a> {
    #[serde(borrow)]
    metadata: meta::MetaJson<'a>,
    #[serde(borrow, default)]
    last_timestamp: Option<Cow<'a, str>>,
}

impl EventTime {
    /// Parses a stored Event; `None` when the bytes are not one.
    pub fn read(bytes: &[u8], revision: Revision) -> Option<Self> {
        let EventJson { metadata, last_timestamp } = api_json::from_slice(bytes).ok()?;
        let meta = Meta::of(metadata, revision);
        let last_us = last_timestamp.as_deref().and_then(time::parse).unwrap_or(meta.created_us);
        Some(Self { meta, last_us })
    }
}
