//! The value of a key as it is proposed, logged and stored: an object's JSON, the same encrypted,
//! or opaque bytes.

use std::ops::Deref;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A value without its revision, which apply splices in. `B` is `&[u8]` where it borrows from a
/// stored record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Payload<B = Bytes> {
    /// JSON of an object in its storage version, without `metadata.resourceVersion`.
    Object {
        json: B,
        /// Byte offset just after the `{` of `metadata`, where `"resourceVersion":"N",` is spliced
        /// in at apply. `metadata` is never empty: it has a name.
        splice_at: u32,
    },
    /// An object's JSON, encrypted (Secrets). Log, state files and snapshots hold this form only.
    Sealed {
        /// Id of the key that it is encrypted with.
        key_id: u32,
        /// Drawn before the proposal, so that all replicas store the same bytes.
        nonce: [u8; 12],
        /// Ciphertext with its authentication tag; the associated data is the entry's key.
        ciphertext: B,
        /// Offset in the *plaintext* at which the revision is spliced in.
        splice_at: u32,
    },
    /// Opaque bytes, written through etcd's API. Never spliced.
    Opaque(B),
}

impl<B: Deref<Target = [u8]>> Payload<B> {
    /// Length in bytes, as stored.
    pub fn len(&self) -> usize {
        match self {
            Self::Object { json, .. } => json.len(),
            Self::Sealed { ciphertext, .. } => ciphertext.len(),
            Self::Opaque(bytes) => bytes.len(),
        }
    }

    /// Whether the value has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
