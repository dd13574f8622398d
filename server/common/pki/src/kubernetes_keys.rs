//! The keys that a cluster shares with a stock control plane when it moves in or out, in the files
//! and forms of kubeadm.

use std::path::Path;

use anyhow::{Context, Result};
use aws_lc_rs::agreement::{ECDH_P256, PrivateKey};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{KeyPair, PublicKeyData};

use crate::keyring::Keyring;
use crate::{CertifiedKey, key_formats};

/// The file of the key that signs ServiceAccount tokens.
pub const TOKEN_KEY: &str = "sa.key";
/// The file of the keys that verify them.
pub const TOKEN_PUBLIC_KEYS: &str = "sa.pub";
/// The CA of the front proxy, without `.crt` and `.key`.
pub const FRONT_PROXY_CA: &str = "front-proxy-ca";

/// The optional files of a master's `--tls-dir`. Each takes the place of a key that is otherwise
/// derived from the keyring.
#[derive(Default)]
pub struct InheritedKeys {
    /// [`TOKEN_KEY`]
    pub token_key: Option<KeyPair>,
    /// [`FRONT_PROXY_CA`]
    pub front_proxy_ca: Option<CertifiedKey>,
}

impl InheritedKeys {
    /// Reads the files that exist.
    pub fn read(tls_dir: &Path) -> Result<Self> {
        let mut keys = Self::default();

        let path = tls_dir.join(TOKEN_KEY);
        if path.exists() {
            let key = crate::read_file(&path).and_then(|pem| key_formats::key_pair(&pem));
            keys.token_key = Some(key.with_context(|| path.display().to_string())?);
        }

        let stem = tls_dir.join(FRONT_PROXY_CA);
        if stem.with_extension("key").exists() {
            keys.front_proxy_ca = Some(CertifiedKey::read(&stem)?);
        }
        Ok(keys)
    }
}

/// The ES256 keys of tokens that follow from a keyring, the active one first.
pub fn derived_token_keys(keyring: &Keyring) -> Result<Vec<KeyPair>> {
    keyring.derived("service account tokens, ES256")?.into_iter().map(p256_key_pair).collect()
}

/// The `kid` that Kubernetes gives a key. kube-apiserver refuses a token that names its key in
/// another way.
pub fn key_id(key: &KeyPair) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, &key.subject_public_key_info()))
}

/// The key pair of a seed. One in four billion seeds is not a valid key; every master then uses its
/// hash instead.
fn p256_key_pair(mut seed: [u8; 32]) -> Result<KeyPair> {
    // Only the type for key agreement takes a bare scalar. Its PKCS#8 is that of a signing key.
    let key = loop {
        match PrivateKey::from_private_key(&ECDH_P256, &seed) {
            Ok(key) => break key,
            Err(_) => {
                let next = digest(&SHA256, &seed);
                seed.copy_from_slice(next.as_ref());
            }
        }
    };
    let pkcs8: Pkcs8V1Der<'_> = key.as_der().context("encoding a derived key")?;
    Ok(KeyPair::try_from(pkcs8.as_ref())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_that_is_no_key_leads_to_one() {
        let pair = |seed: [u8; 32]| p256_key_pair(seed).unwrap().public_key_raw().to_vec();
        for seed in [[0xff; 32], [0; 32]] {
            assert_eq!(pair(seed), pair(digest(&SHA256, &seed).as_ref().try_into().unwrap()));
        }
    }

    /// The key pair of RFC 6979, A.2.5.
    #[test]
    fn a_seed_is_the_private_key() {
        let bytes = |hex: &str| -> Vec<u8> {
            (0..hex.len())
                .step_by(2)
                .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
                .collect()
        };
        let private = bytes("c9afa9d845ba75166b5c215767b1d6934e50c3db36e89b127b8a622b120f6721");
        let x = "60fed4ba255a9d31c961eb74c6356d68c049b8923b61fa6ce669622e60f29fb6";
        let y = "7903fe1008b8bc99a41ae9e95628bc64f2f1b20c2d7e9f5177a3c294d4462299";
        let pair = p256_key_pair(private.try_into().unwrap()).unwrap();
        assert_eq!(pair.public_key_raw(), bytes(&format!("04{x}{y}")));
    }
}
