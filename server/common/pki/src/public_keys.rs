//! Public keys that verify tokens which another program has signed: the files of
//! `--service-account-key-file`.

use anyhow::{Context, Result, ensure};
use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use x509_parser::pem::Pem;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};

use crate::key_formats;

/// Keys as aws-lc-rs reads them: PKCS#1 for RSA, an uncompressed point for ECDSA. Neither form can be
/// taken for the other.
#[derive(Clone, Debug, Default)]
pub struct PublicKeys(Vec<Vec<u8>>);

impl PublicKeys {
    /// Adds the keys of a PEM file: public keys, certificates or private keys. Other blocks are
    /// skipped.
    ///
    /// # Errors
    /// When a block is malformed, or none is a key.
    pub fn add(&mut self, pem: &[u8]) -> Result<()> {
        let before = self.0.len();
        for block in Pem::iter_from_buffer(pem) {
            let block = block.context("reading PEM")?;
            let key = public_key(&block).with_context(|| format!("reading the {}", block.label))?;
            self.0.extend(key);
        }
        ensure!(self.0.len() > before, "data does not contain any valid RSA or ECDSA public keys");
        Ok(())
    }

    /// Whether one of the keys has made a signature of RFC 7518.
    pub fn verify(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        let algorithm: &'static dyn VerificationAlgorithm = match algorithm {
            "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
            "ES256" => &signature::ECDSA_P256_SHA256_FIXED,
            "ES384" => &signature::ECDSA_P384_SHA384_FIXED,
            _ => return false,
        };
        self.0
            .iter()
            .any(|key| UnparsedPublicKey::new(algorithm, key).verify(message, signature).is_ok())
    }
}

fn public_key(block: &Pem) -> Result<Option<Vec<u8>>> {
    Ok(Some(match block.label.as_str() {
        "CERTIFICATE" => block.parse_x509()?.public_key().subject_public_key.data.to_vec(),
        "RSA PUBLIC KEY" => block.contents.clone(),
        "PUBLIC KEY" => {
            SubjectPublicKeyInfo::from_der(&block.contents)?.1.subject_public_key.data.to_vec()
        }
        label @ ("PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY") => {
            let text = STANDARD.encode(&block.contents);
            let pem = format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n");
            key_formats::key_pair(&pem)?.public_key_raw().to_vec()
        }
        _ => return Ok(None),
    }))
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::EcdsaKeyPair;
    use rcgen::{CertificateParams, KeyPair};

    use super::*;

    #[test]
    fn a_key_in_any_form_verifies_its_own_signatures_alone() {
        let (pair, other, random) =
            (crate::generate_key().unwrap(), crate::generate_key().unwrap(), SystemRandom::new());
        let sign = |pair: &KeyPair| {
            let algorithm = &signature::ECDSA_P256_SHA256_FIXED_SIGNING;
            let key = EcdsaKeyPair::from_pkcs8(algorithm, pair.serialized_der()).unwrap();
            key.sign(&random, b"claims").unwrap().as_ref().to_vec()
        };
        let certificate = CertificateParams::default().self_signed(&pair).unwrap().pem();
        let second = crate::generate_key().unwrap().public_key_pem() + &pair.public_key_pem();
        for pem in [pair.public_key_pem(), pair.serialize_pem(), certificate, second] {
            let mut keys = PublicKeys::default();
            keys.add(pem.as_bytes()).unwrap();
            assert!(keys.verify("ES256", b"claims", &sign(&pair)), "{pem}");
            assert!(!keys.verify("ES256", b"other claims", &sign(&pair)));
            assert!(!keys.verify("ES256", b"claims", &sign(&other)));
            for algorithm in ["none", "HS256", "RS256"] {
                assert!(!keys.verify(algorithm, b"claims", &sign(&pair)), "{algorithm}");
            }
        }
        for pem in ["", "text", "-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n"] {
            assert!(PublicKeys::default().add(pem.as_bytes()).is_err(), "{pem}");
        }
    }
}
