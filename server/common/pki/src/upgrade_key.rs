//! The upgrade key: its signature admits a binary to a machine. ECDSA on P-256, in the PEM forms
//! that OpenSSL writes.
//!
//! It is not the CA's key, which every master's process can read.

use anyhow::{Result, ensure};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, SigningKey};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};

/// Comes before each message, so that no signature for another purpose counts.
const DOMAIN: &str = "trireme upgrade order\n";

/// The private key.
pub struct UpgradeKey(KeyPair);

impl UpgradeKey {
    pub fn generate() -> Result<Self> {
        Ok(Self(crate::generate_key()?))
    }

    pub fn from_pem(pem: &str) -> Result<Self> {
        let key = crate::key_formats::key_pair(pem)?;
        ensure!(key.algorithm() == &PKCS_ECDSA_P256_SHA256, "the key is not on P-256");
        Ok(Self(key))
    }

    pub fn private_pem(&self) -> String {
        self.0.serialize_pem()
    }

    pub fn public_pem(&self) -> String {
        self.0.public_key_pem()
    }

    /// The signature of a message, in base64.
    pub fn sign(&self, message: &str) -> Result<String> {
        Ok(STANDARD.encode(self.0.sign([DOMAIN, message].concat().as_bytes())?))
    }
}

/// Whether one of the public keys in a PEM text has signed the message.
pub fn is_signed(public_keys: &str, message: &str, signature: &str) -> bool {
    let message = [DOMAIN, message].concat();
    let signature = STANDARD.decode(signature).unwrap_or_default();
    SubjectPublicKeyInfoDer::pem_slice_iter(public_keys.as_bytes()).flatten().any(|der| {
        SubjectPublicKeyInfo::from_der(&der).is_ok_and(|(_, key)| {
            let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &key.subject_public_key.data);
            key.verify(message.as_bytes(), &signature).is_ok()
        })
    })
}
