//! A keyring for tests.

use bytes::Bytes;
use raft_state::{Keyring, Payload};

/// Encrypts by inverting every bit, so that a test notices plain text in the wrong place.
pub struct TestKeyring;

impl Keyring for TestKeyring {
    fn open(
        &self,
        _key: &[u8],
        _key_id: u32,
        _nonce: &[u8; 12],
        ciphertext: &[u8],
    ) -> Option<Bytes> {
        Some(ciphertext.iter().map(|b| !b).collect())
    }

    fn seal_again(&self, key: &[u8], key_id: u32, nonce: &[u8; 12], json: &[u8]) -> Option<Bytes> {
        self.open(key, key_id, nonce, json)
    }

    fn seal(&self, _key: &[u8], json: &[u8], splice_at: u32) -> Payload {
        Payload::Sealed {
            key_id: 1,
            nonce: [0; 12],
            ciphertext: json.iter().map(|b| !b).collect(),
            splice_at,
        }
    }
}
