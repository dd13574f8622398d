//! Decrypts values that kube-apiserver encrypted at rest: `k8s:enc:<provider>:v1:<key name>:`, then
//! the provider's bytes.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use api_json::Value;
use api_kinds::accessors::{items, text};
use aws_lc_rs::aead::{AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::cipher::{
    AES_128, AES_192, AES_256, DecryptionContext, PaddedBlockDecryptingKey, UnboundCipherKey,
};
use aws_lc_rs::hkdf::{HKDF_SHA256, Prk};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use poly1305::universal_hash::KeyInit;
use prost::Message;
use salsa20::cipher::{KeyIvInit, StreamCipher};
use trireme_pki::encryption::{EncryptionConfig, KmsPlugin, WrappedKey};

const ENCRYPTED: &[u8] = b"k8s:enc:";
/// The size of an AES block, and of Poly1305's tag.
const BLOCK_BYTES: usize = 16;
/// aws-lc-rs panics on a longer seed. kube-apiserver's have 32 bytes.
const SEED_BYTES_MAX: usize = 64;

/// Opens a value, given the secret and the value's key in etcd. `None` when it does not open.
type Open = fn(secret: &[u8], key: &[u8], value: &[u8]) -> Option<Vec<u8>>;

const PROVIDERS: [(&str, Open); 3] =
    [("aescbc", open_cbc), ("aesgcm", open_gcm), ("secretbox", open_secretbox)];

/// What follows the prefix `k8s:enc:kms:v2:<name>:`.
#[derive(Message)]
struct EncryptedObject {
    #[prost(bytes = "vec", tag = "1")]
    data: Vec<u8>,
    #[prost(string, tag = "2")]
    key_id: String,
    #[prost(bytes = "vec", tag = "3")]
    wrapped_secret: Vec<u8>,
    #[prost(btree_map = "string, bytes", tag = "4")]
    annotations: BTreeMap<String, Vec<u8>>,
    /// Whether the value's key is derived from the secret and the first 32 bytes of the data.
    /// Otherwise it is the secret.
    #[prost(bool, tag = "5")]
    is_seed: bool,
}

impl EncryptedObject {
    fn open(&self, secret: &[u8], key: &[u8]) -> Option<Vec<u8>> {
        if !self.is_seed {
            return open_gcm(secret, key, &self.data);
        }

        if secret.len() > SEED_BYTES_MAX {
            return None;
        }
        let (info, value) = self.data.split_at_checked(32)?;
        let mut derived = [0; 32];
        Prk::new_less_safe(HKDF_SHA256, secret)
            .expand(&[info], HKDF_SHA256)
            .ok()?
            .fill(&mut derived)
            .ok()?;
        open_gcm(&derived, key, value)
    }
}

/// The keys of an EncryptionConfiguration.
#[derive(Default)]
pub(super) struct Keys {
    /// Each with the prefix of its values.
    local: Vec<(String, Open, Vec<u8>)>,
    plugins: Vec<KmsPlugin>,
    /// What plugins have decrypted, by ciphertext. kube-apiserver uses one secret until it restarts
    /// or the KMS key changes.
    unwrapped: RefCell<BTreeMap<Vec<u8>, Vec<u8>>>,
}

impl Keys {
    /// Reads the configuration, if there is one.
    pub(super) fn read(path: Option<&Path>) -> Result<Self> {
        let Some(path) = path else { return Ok(Self::default()) };
        let plugins = EncryptionConfig::read(path)?.plugins;

        let read = || {
            let file = std::fs::read(path)?;
            let config = api_schema::parse::yaml(&file).map_err(anyhow::Error::msg)?;
            Self::parse(&config.value)
        };
        Ok(Self { plugins, ..read().with_context(|| path.display().to_string())? })
    }

    fn parse(config: &Value) -> Result<Self> {
        ensure!(
            text(config, "kind") == "EncryptionConfiguration",
            "not an EncryptionConfiguration"
        );

        let mut keys = Vec::new();
        let all_providers =
            items(config, "resources").iter().flat_map(|resources| items(resources, "providers"));
        for provider in all_providers {
            for (name, open) in PROVIDERS {
                for key in items(&provider[name], "keys") {
                    let label = text(key, "name");
                    let secret = STANDARD
                        .decode(text(key, "secret").trim())
                        .ok()
                        .with_context(|| format!("the key {label} is not base64"))?;
                    ensure!(
                        (name, secret.len()) != ("aesgcm", 24),
                        "aesgcm with a key of 24 bytes is not supported: import through --kubeconfig"
                    );
                    keys.push((format!("k8s:enc:{name}:v1:{label}:"), open, secret));
                }
            }
        }
        Ok(Self { local: keys, ..Self::default() })
    }

    fn decrypt_with_kms(&self, plugin: &KmsPlugin, key: &[u8], value: &[u8]) -> Result<Vec<u8>> {
        let object = EncryptedObject::decode(value).context("the encrypted value is damaged")?;
        let mut unwrapped = self.unwrapped.borrow_mut();
        let secret = match unwrapped.entry(object.wrapped_secret.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => unknown.insert(plugin.decrypt(WrappedKey {
                ciphertext: object.wrapped_secret.clone(),
                key_id: object.key_id.clone(),
                annotations: object.annotations.clone(),
            })?),
        };
        object.open(secret, key).with_context(|| {
            format!("the key from the KMS plugin {} does not decrypt it", plugin.name)
        })
    }

    /// The plain text of a value, encrypted or not.
    pub(super) fn decrypt<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Cow<'v, [u8]>> {
        let Some(rest) = value.strip_prefix(ENCRYPTED) else { return Ok(value.into()) };
        for plugin in &self.plugins {
            if let Some(value) = rest.strip_prefix(format!("kms:v2:{}:", plugin.name).as_bytes()) {
                return Ok(self.decrypt_with_kms(plugin, key, value)?.into());
            }
        }

        // Names may repeat between resources, and CBC has no tag: a wrong key shows only in what
        // comes out.
        let mut opened = self.local.iter().filter_map(|(prefix, open, secret)| {
            open(secret, key, value.strip_prefix(prefix.as_bytes())?)
        });
        if let Some(plain) = opened.find(|plain| looks_like_object(plain)) {
            return Ok(plain.into());
        }

        // `<provider>:<version>:<name>:`
        let mut parts = rest.split(|byte| *byte == b':').map(String::from_utf8_lossy);
        let provider = parts.next().unwrap_or_default();
        let name = parts.nth(1).unwrap_or_default();
        if provider == "trireme" {
            bail!(
                "it is a Secret of a Trireme cluster: use `trireme snapshot restore` with its recovery key"
            );
        }
        if provider == "kms" {
            bail!(
                "it is encrypted by the KMS plugin {name}: give kube-apiserver's --encryption-provider-config, \
                 or for KMS v1 import through --kubeconfig"
            );
        }
        if self.local.is_empty() && self.plugins.is_empty() {
            bail!(
                "it is encrypted with the {provider} key {name}: give kube-apiserver's --encryption-provider-config"
            );
        }
        bail!(
            "it is encrypted with the {provider} key {name}, and no key in the configuration decrypts it"
        )
    }
}

/// Whether a value begins as kube-apiserver's protobuf, JSON or CBOR does.
fn looks_like_object(value: &[u8]) -> bool {
    [&b"k8s\0"[..], b"{\"", b"\xd9\xd9\xf7"].iter().any(|start| value.starts_with(start))
}

/// The IV, then blocks with the padding of PKCS #7.
fn open_cbc(secret: &[u8], _: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let algorithm = match secret.len() {
        16 => &AES_128,
        24 => &AES_192,
        _ => &AES_256,
    };
    let key = UnboundCipherKey::new(algorithm, secret).ok()?;
    let cipher = PaddedBlockDecryptingKey::cbc_pkcs7(key).ok()?;

    let (iv, blocks) = value.split_first_chunk::<BLOCK_BYTES>()?;
    let mut blocks = blocks.to_vec();
    let plain = cipher.decrypt(&mut blocks, DecryptionContext::Iv128(iv.into())).ok()?;
    Some(plain.to_vec())
}

/// The nonce, the text, the tag. The key in etcd is the associated data.
fn open_gcm(secret: &[u8], key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let algorithm = if secret.len() == 16 { &AES_128_GCM } else { &AES_256_GCM };
    let cipher = LessSafeKey::new(UnboundKey::new(algorithm, secret).ok()?);

    let (nonce, sealed) = value.split_first_chunk()?;
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let mut sealed = sealed.to_vec();
    let plain = cipher.open_in_place(nonce, Aad::from(key), &mut sealed).ok()?;
    Some(plain.to_vec())
}

/// The nonce, the tag, the text: NaCl's XSalsa20 and Poly1305. The start of the key stream is the
/// tag's key.
fn open_secretbox(secret: &[u8], _: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let (nonce, sealed) = value.split_first_chunk::<24>()?;
    let (tag, sealed) = sealed.split_at_checked(BLOCK_BYTES)?;
    let mut cipher = salsa20::XSalsa20::new_from_slices(secret, nonce).ok()?;

    let mut tag_key = poly1305::Key::default();
    let mut plain = sealed.to_vec();
    cipher.apply_keystream(&mut tag_key);
    cipher.apply_keystream(&mut plain);

    let expected_tag = poly1305::Poly1305::new(&tag_key).compute_unpadded(sealed);
    (expected_tag[..] == *tag).then_some(plain)
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    /// The values are from `openssl enc`, with keys that are all twos.
    #[test]
    fn cbc_opens_with_keys_of_every_length() {
        for (key_bytes, value) in [
            (16, "AwMDAwMDAwMDAwMDAwMDA9KDkP9Oy7fv1n/CnBUpRiUTEE1lbk/2bBdoRf76pU5O"),
            (24, "AwMDAwMDAwMDAwMDAwMDAzWw5Zvv15Yp8w//jbPiGdS1H2r0AVD8Lzsn9IElFjqr"),
            (32, "AwMDAwMDAwMDAwMDAwMDAyvNoMpZwyiqvvdlN4gE4Uvt0zMEr0OJBtOoO6Gy0dlF"),
        ] {
            let plain = open_cbc(&vec![2; key_bytes], b"key", &STANDARD.decode(value).unwrap());
            assert_eq!(plain.unwrap(), br#"{"kind":"Secret"}"#);
        }
    }

    #[test]
    fn a_seed_of_any_length_fails_without_a_panic() {
        let object = EncryptedObject { data: vec![0; 80], is_seed: true, ..Default::default() };
        for length in [0, 32, SEED_BYTES_MAX, SEED_BYTES_MAX + 1] {
            assert_eq!(object.open(&vec![7; length], b"key"), None);
        }
    }

    /// That the right key opens a value, `tests/e2e` shows with those of a kube-apiserver.
    #[test]
    fn a_value_that_does_not_open_says_why() {
        let key = json!({"keys": [{"name": "k", "secret": STANDARD.encode([7; 32])}]});
        let providers = PROVIDERS
            .map(|(name, _)| Value::Object([(name.to_owned(), key.clone())].into_iter().collect()));
        let keys =
            Keys::parse(&json!({"kind": "EncryptionConfiguration", "resources": [{"providers": providers.to_vec()}]}))
                .unwrap();
        let why = |keys: &Keys, value: &str| {
            keys.decrypt(b"key", value.as_bytes()).unwrap_err().to_string()
        };
        for (provider, _) in PROVIDERS {
            for length in 0..70 {
                let value = format!("k8s:enc:{provider}:v1:k:{}", "x".repeat(length));
                assert!(
                    why(&keys, &value).ends_with("no key in the configuration decrypts it"),
                    "{value}"
                );
            }
        }
        assert!(why(&keys, "k8s:enc:kms:v2:vault:x").contains("the KMS plugin vault"));
        assert!(
            why(&Keys::default(), "k8s:enc:aescbc:v1:k:x")
                .ends_with("--encryption-provider-config")
        );
        assert_eq!(keys.decrypt(b"key", b"plain").unwrap(), &b"plain"[..]);
    }
}
