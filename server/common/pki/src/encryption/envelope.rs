//! Envelope encryption of `secrets.key`: a random key encrypts the file's text, and a KMS plugin
//! encrypts that key.
//!
//! The file names its plugin, so every command that reads it works without further flags.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::kms::{KmsError, KmsPlugin, WrappedKey};

/// The associated data of the text, so that it decrypts as nothing else.
const PURPOSE: &[u8] = b"trireme secrets.key";

/// The JSON of a wrapped `secrets.key`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WrappedFile {
    pub(crate) kms: KmsPlugin,
    pub(crate) key_id: String,
    /// The plugin's response, in base64.
    wrapped_key: String,
    /// The nonce and the encrypted text, in base64.
    keyring: String,
}

/// A wrapped file, with the key that decrypts it.
#[derive(Clone)]
pub(crate) struct Envelope {
    pub(crate) file: WrappedFile,
    key: Vec<u8>,
}

impl Envelope {
    /// An envelope with a new key, and without text. Blocks.
    pub(crate) fn generate(plugin: &KmsPlugin, key_id: String) -> Result<Self, KmsError> {
        let key = rand::random::<[u8; 32]>().to_vec();
        let wrapped_key = STANDARD.encode(plugin.encrypt(&key, &key_id)?.encode_to_vec());
        Ok(Self {
            file: WrappedFile { kms: plugin.clone(), key_id, wrapped_key, keyring: String::new() },
            key,
        })
    }

    /// Decrypts a file. Blocks. Unless `known` has the key, it asks a plugin: the configured one
    /// with the name that the file gives, or else the one that the file describes.
    pub(crate) fn open(
        file: WrappedFile,
        configured: &[KmsPlugin],
        known: Option<Self>,
    ) -> Result<(Self, String), KmsError> {
        let plugin = configured
            .iter()
            .find(|plugin| plugin.name == file.kms.name)
            .unwrap_or(&file.kms)
            .clone();
        let key = match known {
            Some(known) if known.file.wrapped_key == file.wrapped_key => known.key,
            _ => {
                let bytes = STANDARD.decode(&file.wrapped_key).ok();
                let wrapped = bytes.and_then(|bytes| WrappedKey::decode(&bytes[..]).ok());
                plugin.decrypt(wrapped.ok_or_else(|| plugin.error("the file is damaged"))?)?
            }
        };

        let envelope = Self { file, key };
        let text = envelope
            .text()
            .ok_or_else(|| plugin.error("it has the wrong key, or the file is damaged"))?;
        Ok((envelope, text))
    }

    fn cipher(&self) -> Option<LessSafeKey> {
        UnboundKey::new(&AES_256_GCM, &self.key).ok().map(LessSafeKey::new)
    }

    fn text(&self) -> Option<String> {
        let mut bytes = STANDARD.decode(&self.file.keyring).ok()?;
        let (nonce, ciphertext) = bytes.split_first_chunk_mut()?;
        let text = self.cipher()?.open_in_place(
            Nonce::assume_unique_for_key(*nonce),
            Aad::from(PURPOSE),
            ciphertext,
        );
        String::from_utf8(text.ok()?.to_vec()).ok()
    }

    /// The file that holds this text. The same text gives the same file.
    pub(crate) fn wrap(&mut self, text: &str) -> String {
        if self.text().as_deref() != Some(text) {
            let nonce = rand::random::<[u8; 12]>();
            let mut bytes = text.as_bytes().to_vec();
            self.cipher()
                .expect("the key is new, or has decrypted the file")
                .seal_in_place_append_tag(
                    Nonce::assume_unique_for_key(nonce),
                    Aad::from(PURPOSE),
                    &mut bytes,
                )
                .expect("a keyring is far below the cipher's limit");
            self.file.keyring = STANDARD.encode([&nonce[..], &bytes].concat());
        }
        format!("{:#}\n", api_json::to_value(&self.file).expect("strings and numbers are JSON"))
    }
}
