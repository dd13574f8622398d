//! New private keys.

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};

/// A new key on P-256. The curve is named because rcgen's default changes between its versions,
/// and every release verifies upgrade orders on this one.
///
/// # Errors
/// When the system has no random numbers.
pub fn generate_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}
