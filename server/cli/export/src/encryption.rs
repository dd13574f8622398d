//! Encryption at rest, as kube-apiserver's provider `aesgcm` does it.
//!
//! The export has a key of its own, which is added behind the providers of the user's configuration. So any first provider works,
//! a KMS too, and kube-apiserver uses that one for what it writes.

use anyhow::{Context, Result, ensure};
use api_json::json;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

pub struct Encryption {
    /// The EncryptionConfiguration that reads the export.
    pub config: String,
    key_name: String,
    key: LessSafeKey,
}

impl Encryption {
    /// Draws a key, and adds it to an EncryptionConfiguration.
    pub fn add_to(file: &[u8]) -> Result<Self> {
        let mut config = api_schema::parse::yaml(file).map_err(anyhow::Error::msg)?.value;
        ensure!(config["kind"] == "EncryptionConfiguration", "not an EncryptionConfiguration");
        let (secret, key_name) = (rand::random::<[u8; 32]>(), format!("trireme-export-{:08x}", rand::random::<u32>()));
        let own = json!({"aesgcm": {"keys": [{"name": key_name.as_str(), "secret": STANDARD.encode(secret)}]}});
        let mut has_secrets = false;
        for entry in config["resources"].as_array_mut().context("it has no resources")? {
            ensure!(entry.as_object().is_some(), "an entry is not a mapping");
            let names = entry["resources"].as_array().map(Vec::as_slice).unwrap_or_default();
            let is_for_secrets = names.iter().any(|name| matches!(name.as_str(), Some("secrets" | "*." | "*.*")));
            let providers = entry["providers"].as_array_mut().context("an entry has no providers")?;
            providers.extend(is_for_secrets.then(|| own.clone()));
            // The other resources of the entry are exported in plain text.
            if providers.iter().all(|provider| provider["identity"].is_null()) {
                providers.push(json!({"identity": {}}));
            }
            has_secrets |= is_for_secrets;
        }
        ensure!(has_secrets, "it does not encrypt secrets");
        let key =
            LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &secret).ok().context("the key has the wrong length")?);
        Ok(Self { config: format!("{config:#}\n"), key_name, key })
    }

    /// A value as kube-apiserver stores it under this key of etcd.
    pub fn seal(&self, etcd_key: &str, mut value: Vec<u8>) -> Result<Vec<u8>> {
        let nonce = rand::random::<[u8; 12]>();
        let sealed =
            self.key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(etcd_key), &mut value);
        sealed.ok().context("the value is too large to encrypt")?;
        Ok([format!("k8s:enc:aesgcm:v1:{}:", self.key_name).as_bytes(), &nonce, &value].concat())
    }
}

#[cfg(test)]
mod tests {
    use api_json::Value;

    use super::*;

    #[test]
    fn the_key_goes_behind_the_providers_of_secrets() {
        let providers = |resources: &str| {
            let file = format!("kind: EncryptionConfiguration\nresources: [{resources}]");
            let config: Value =
                api_json::from_slice(Encryption::add_to(file.as_bytes()).ok()?.config.as_bytes()).ok()?;
            let entries =
                config["resources"].as_array()?.iter().flat_map(|entry| entry["providers"].as_array().unwrap());
            Some(
                entries
                    .map(|it| it.as_object().unwrap().iter().next().unwrap().0.to_string())
                    .collect::<Vec<_>>()
                    .join(" "),
            )
        };
        for (resources, expected) in [
            ("{resources: [secrets], providers: [{kms: {}}]}", Some("kms aesgcm identity")),
            ("{resources: ['*.*'], providers: [{identity: {}}]}", Some("identity aesgcm")),
            (
                "{resources: [configmaps], providers: [{aescbc: {}}]}, {resources: ['*.'], providers: [{kms: {}}]}",
                Some("aescbc identity kms aesgcm identity"),
            ),
            ("{resources: [configmaps], providers: [{kms: {}}]}", None),
            ("{resources: [secrets]}", None),
            ("7", None),
        ] {
            assert_eq!(providers(resources).as_deref(), expected, "{resources}");
        }
    }
}
