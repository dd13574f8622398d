//! The settings and files that a cluster has kept from the control plane that it took over. Every
//! master needs them, so a joining master reads them from the cluster.
//!
//! The files include private keys. They are stored encrypted by the keyring, which only masters
//! have: the right to read Secrets is not enough.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use api_json::json;
use api_kube::Client;
use api_types::View;
use api_types::core::ConfigMap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raft_state::{Keyring as _, Payload};
use serde::{Deserialize, Serialize};
use trireme_pki::keyring::Keyring;

use crate::layout::{Settings, TLS, USER};
use crate::steps::Steps;

/// Where the audit log goes: the master's user may not write where kube-apiserver did.
pub const AUDIT_LOGS: &str = "/var/log/trireme";
const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
const NAME: &str = "trireme-take-over";

#[derive(Default, Serialize, Deserialize)]
pub struct Inheritance {
    /// Settings of `trireme server`.
    pub settings: Settings,
    /// The content of files in [`TLS`], by name.
    pub files: BTreeMap<String, String>,
    /// The id of the transaction, if several machines move in.
    #[serde(default)]
    pub transaction: Option<String>,
}

impl Inheritance {
    pub fn set(&mut self, key: &str, value: String) {
        self.settings.insert(key.to_owned(), vec![value]);
    }

    /// Writes the files, and creates the audit log's directory.
    pub fn write(&self, steps: &Steps) -> Result<()> {
        for (name, text) in &self.files {
            steps.write(&Path::new(TLS).join(name), text.as_bytes(), 0o600)?;
        }
        if self.settings.contains_key("audit-log-path") {
            steps.run(&["install", "--directory", "--mode=700", "--owner", USER, AUDIT_LOGS])?;
        }
        Ok(())
    }

    /// Stores this in the cluster. It replaces the ConfigMap of an earlier take-over, which had
    /// another keyring.
    pub async fn publish(&self, client: &Client) -> Result<()> {
        let Payload::Sealed { key_id, nonce, ciphertext, .. } =
            keyring()?.seal(NAME.as_bytes(), &api_json::to_vec(self)?, 0)
        else {
            bail!("the keyring does not encrypt");
        };
        let sealed = STANDARD.encode([&nonce[..], &ciphertext].concat());
        let transaction = self.transaction.as_deref().unwrap_or_default();
        let data = json!({"key": key_id.to_string(), "sealed": sealed, "transaction": transaction});
        let object = json!({"metadata": {"name": NAME}, "data": data});

        let written = match client.create(CONFIG_MAPS, &object).await {
            Err(error) if error.code() == 409 => {
                client.update(&format!("{CONFIG_MAPS}/{NAME}"), &object).await
            }
            other => other,
        };
        written.map(drop).with_context(|| format!("writing the ConfigMap {NAME}"))
    }
}

/// Passes when the take-over of this transaction is final, and masters can join.
pub async fn check_published(client: &Client, transaction: &str) -> Result<()> {
    let found = client
        .get(&format!("{CONFIG_MAPS}/{NAME}"))
        .await
        .context("the first master does not serve")?;
    ensure!(
        ConfigMap::of(&found).data().get("transaction") == Some(transaction),
        "the first master does not serve"
    );
    Ok(())
}

/// Gives a master that joins the files of its cluster, if that was taken over.
pub async fn receive(steps: &Steps, client: &Client) -> Result<()> {
    let found = match client.get(&format!("{CONFIG_MAPS}/{NAME}")).await {
        Err(error) if error.code() == 404 => return Ok(()),
        found => found.with_context(|| format!("reading the ConfigMap {NAME}"))?,
    };

    let data = ConfigMap::of(&found).data();
    let keyring = keyring()?;
    let open = || {
        let sealed = STANDARD.decode(data.get("sealed")?).ok()?;
        let (nonce, ciphertext) = sealed.split_first_chunk()?;
        keyring.open(NAME.as_bytes(), data.get("key")?.parse().ok()?, nonce, ciphertext)
    };
    let text = open().with_context(|| {
        format!("the ConfigMap {NAME} was changed, or belongs to another cluster")
    })?;
    let inheritance: Inheritance = api_json::from_slice(&text)?;

    // Any master's process can seal this content, and root acts on it.
    let is_plain =
        |name: &String| Path::new(name).file_name().is_some_and(|plain| plain == name.as_str());
    ensure!(
        inheritance.files.keys().all(is_plain) && !inheritance.settings.contains_key("data-dir"),
        "the ConfigMap {NAME} names a path outside {TLS}"
    );

    inheritance.write(steps)
}

fn keyring() -> Result<Keyring> {
    Keyring::open(&Path::new(TLS).join("secrets.key"))
}
