//! Encryption at rest, as kube-apiserver's provider `aesgcm` does it.
//!
//! The export has a key of its own, which is added behind the providers of the user's
//! configuration. So any first provider works, a KMS too, and kube-apiserver uses that one for what
//! it writes.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use api_json::json;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use trireme_pki::encryption::{EncryptedResources, EncryptionConfig};

pub struct Encryption {
    /// The EncryptionConfiguration that reads the export.
    pub config: String,
    pub resources: EncryptedResources,
    key_name: String,
    key: LessSafeKey,
}

impl Encryption {
    /// Generates a key, and adds it to a copy of an EncryptionConfiguration.
    pub fn add_to(path: &Path) -> Result<Self> {
        let resources = EncryptionConfig::read(path)?.resources;
        let mut config =
            api_schema::parse::yaml(&std::fs::read(path)?).map_err(anyhow::Error::msg)?.value;

        let secret = rand::random::<[u8; 32]>();
        let key_name = format!("trireme-export-{:08x}", rand::random::<u32>());
        let own = json!({
            "aesgcm": {"keys": [{"name": key_name.as_str(), "secret": STANDARD.encode(secret)}]},
        });
        let mut has_secrets = false;
        for entry in config["resources"].as_array_mut().into_iter().flatten() {
            let names = entry["resources"].as_array().map(Vec::as_slice).unwrap_or_default();
            has_secrets |=
                names.iter().any(|name| matches!(name.as_str(), Some("secrets" | "*." | "*.*")));
            entry["providers"]
                .as_array_mut()
                .context("an entry has no providers")?
                .push(own.clone());
        }
        ensure!(has_secrets, "{} does not encrypt secrets", path.display());

        let key = LessSafeKey::new(
            UnboundKey::new(&AES_256_GCM, &secret).ok().context("the key has the wrong length")?,
        );
        Ok(Self { config: format!("{config:#}\n"), resources, key_name, key })
    }

    /// A value as kube-apiserver stores it under this key of etcd.
    pub fn seal(&self, etcd_key: &str, mut value: Vec<u8>) -> Result<Vec<u8>> {
        let nonce = rand::random::<[u8; 12]>();
        let sealed = self.key.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(etcd_key),
            &mut value,
        );
        sealed.ok().context("the value is too large to encrypt")?;
        Ok([format!("k8s:enc:aesgcm:v1:{}:", self.key_name).as_bytes(), &nonce, &value].concat())
    }
}

#[cfg(test)]
mod tests {
    use api_json::Value;

    use super::*;

    #[test]
    fn the_key_goes_behind_the_providers_of_each_entry() {
        let providers = |resources: &str| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(
                &file,
                format!("kind: EncryptionConfiguration\nresources: [{resources}]"),
            )
            .unwrap();
            let config: Value =
                api_json::from_slice(Encryption::add_to(file.path()).ok()?.config.as_bytes())
                    .ok()?;
            let entries = config["resources"]
                .as_array()?
                .iter()
                .flat_map(|entry| entry["providers"].as_array().unwrap());
            Some(
                entries
                    .map(|it| it.as_object().unwrap().iter().next().unwrap().0.to_string())
                    .collect::<Vec<_>>()
                    .join(" "),
            )
        };
        for (resources, expected) in [
            ("{resources: [secrets], providers: [{kms: {}}]}", Some("kms aesgcm")),
            ("{resources: ['*.*'], providers: [{identity: {}}]}", Some("identity aesgcm")),
            (
                "{resources: [configmaps], providers: [{aescbc: {}}]}, {resources: ['*.'], providers: [{kms: {}}]}",
                Some("aescbc aesgcm kms aesgcm"),
            ),
            ("{resources: [configmaps], providers: [{kms: {}}]}", None),
            ("{resources: [secrets]}", None),
            ("7", None),
        ] {
            assert_eq!(providers(resources).as_deref(), expected, "{resources}");
        }
    }
}
