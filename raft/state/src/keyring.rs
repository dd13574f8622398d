//! The keyring interface: encryption at rest. The layer that has the keys implements it.

use bytes::Bytes;

use crate::payload::Payload;

/// The cluster's encryption keys. The same on every member, so that apply gives equal states.
///
/// In all methods, `key` is an object's key in the store, not an encryption key.
pub trait Keyring: Send + Sync + 'static {
    /// Whether this member's configuration asks to encrypt the object stored at `key`. Secrets are
    /// encrypted in any case. Only proposers ask, so members may differ.
    fn encrypts(&self, _key: &[u8]) -> bool {
        false
    }

    /// Decrypts a value; `None` when no key fits or the value was altered. The associated data is
    /// `key`.
    fn open(&self, key: &[u8], key_id: u32, nonce: &[u8; 12], ciphertext: &[u8]) -> Option<Bytes>;

    /// Encrypts an object's JSON with the newest encryption key and a fresh nonce. Called before a
    /// proposal, never at apply. `splice_at` is the offset in `json` at which apply inserts the
    /// resource version.
    fn seal(&self, key: &[u8], json: &[u8], splice_at: u32) -> Payload;

    /// The ciphertext from which [`Keyring::open`] has made this JSON; `None` without that key. It
    /// uses a nonce again, so the result must be checked against the original before it is stored.
    fn seal_again(
        &self,
        _key: &[u8],
        _key_id: u32,
        _nonce: &[u8; 12],
        _json: &[u8],
    ) -> Option<Bytes> {
        None
    }

    /// A message's digest under each key, retired ones included. The first is under the key that
    /// encrypts, which all members have. A keyring without keys has none.
    fn keyed_digests(&self, _message: &[u8]) -> Vec<[u8; 16]> {
        Vec::new()
    }
}

/// The keyring of tests that encrypt nothing.
#[cfg(test)]
pub(crate) struct NoKeys;

#[cfg(test)]
impl Keyring for NoKeys {
    fn open(&self, _: &[u8], _: u32, _: &[u8; 12], _: &[u8]) -> Option<Bytes> {
        None
    }

    fn seal(&self, _: &[u8], _: &[u8], _: u32) -> Payload {
        unreachable!("nothing is sealed here")
    }
}
