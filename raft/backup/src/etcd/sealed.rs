//! Encrypted values in an etcd snapshot: [`PREFIX`], the key's id and the offset of the resource
//! version (4 bytes each, big-endian), the nonce, and the ciphertext.

use bytes::Bytes;
use raft_state::{Entry, Keyring, Payload};

/// In the form of kube-apiserver's encrypted values, by which tools recognize them.
const PREFIX: &[u8] = b"k8s:enc:trireme:v1:";

/// The encrypted value of an entry; `None` if the store does not encrypt it. Its length is the same
/// in every call.
pub(super) fn encode(entry: &Entry, keyring: &dyn Keyring) -> Option<Bytes> {
    if !entry.is_sealed() {
        return None;
    }
    let Payload::Sealed { key_id, nonce, ciphertext, splice_at } =
        keyring.seal(&entry.key, &entry.proposed(), entry.spliced()?.at)
    else {
        panic!("a keyring that does not seal")
    };
    let parts: [&[u8]; 5] =
        [PREFIX, &key_id.to_be_bytes(), &splice_at.to_be_bytes(), &nonce, &ciphertext];
    Some(parts.concat().into())
}

/// The inverse of [`encode`]; `None` for any other value.
pub(super) fn decode(value: &Bytes) -> Option<Payload> {
    let (key_id, rest) = value.strip_prefix(PREFIX)?.split_first_chunk()?;
    let (splice_at, rest) = rest.split_first_chunk()?;
    let (nonce, ciphertext) = rest.split_first_chunk()?;
    Some(Payload::Sealed {
        key_id: u32::from_be_bytes(*key_id),
        nonce: *nonce,
        ciphertext: value.slice_ref(ciphertext),
        splice_at: u32::from_be_bytes(*splice_at),
    })
}
