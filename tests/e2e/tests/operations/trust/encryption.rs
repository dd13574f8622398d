//! Encryption at rest by `--encryption-provider-config`, with a KMS v2 plugin in a process of its
//! own.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tests_e2e::Cluster;
use tests_e2e::cluster::binary;

use super::{eventually, trireme};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/kms");
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const KEYS: &str = "m1/tls/secrets.key";
/// Without repeated parts, so that compression does not hide them.
const PLAIN: &str = "Zq7Xw2Kv9Jp4";
const HIDDEN: &str = "Hb5Tn8Rc3Ym6";

struct Plugin(Child);

impl Plugin {
    fn is_missing() -> bool {
        let works = Command::new("python3")
            .args(["-c", "import grpc"])
            .output()
            .is_ok_and(|it| it.status.success());
        if !works {
            tests_skip::skip(format_args!("python3 has no grpcio"));
        }
        !works
    }

    fn start(directory: &Path, key_ids: &[&str]) -> Result<Self> {
        let mut command = Command::new("python3");
        command
            .arg(format!("{FIXTURES}/kms_plugin.py"))
            .arg(directory.join("kms.sock"))
            .args(key_ids);
        let mut plugin = Self(command.stdout(Stdio::piped()).spawn()?);
        BufReader::new(plugin.0.stdout.as_mut().context("a pipe")?)
            .lines()
            .next()
            .context("the plugin has ended")??;
        Ok(plugin)
    }
}

impl Drop for Plugin {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn configure(directory: &Path, providers: &[&str]) -> Result<()> {
    let providers = providers.iter().map(|name| match *name {
        "kms" => {
            let endpoint = format!("unix://{}/kms.sock", directory.display());
            json!({"kms": {"apiVersion": "v2", "name": "vault", "endpoint": endpoint, "timeout": "30s"}})
        }
        other => json!({other: {}}),
    });
    let entry = json!({"resources": ["*.*"], "providers": providers.collect::<Vec<_>>()});
    let config = json!({"kind": "EncryptionConfiguration", "resources": [entry]});
    Ok(fs::write(directory.join("config"), config.to_string())?)
}

fn start(directory: &Path, providers: &[&str]) -> Result<Cluster> {
    configure(directory, providers)?;
    Cluster::with_variables(
        1,
        0,
        &[("TRIREME_ENCRYPTION_PROVIDER_CONFIG", &format!("{}/config", directory.display()))],
    )
}

fn restart(cluster: &Cluster) -> Result<()> {
    cluster.local(&["stop", "m1"])?;
    cluster.start("m1")
}

fn has_text(cluster: &Cluster, path: &str, text: &str) -> Result<bool> {
    let output = Command::new("grep")
        .args(["-rlF", "-e", text, path])
        .current_dir(cluster.dir())
        .output()?;
    ensure!(cluster.dir().join(path).exists(), "{path} is missing");
    Ok(!output.stdout.is_empty())
}

fn map(name: &str, value: &str) -> Value {
    json!({"metadata": {"name": name}, "data": {"v": value}})
}

#[tokio::test]
async fn configured_resources_are_in_no_file_as_plain_text() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let cluster = start(directory.path(), &["identity", "aesgcm"])?;
    let before = cluster.client(0).await?.post(MAPS, &map("old", PLAIN)).await?.success()?;
    assert!(has_text(&cluster, "m1/data", PLAIN)?);
    cluster.client(0).await?.post(MAPS, &map("untouched", PLAIN)).await?.ok()?;

    configure(directory.path(), &["aesgcm", "identity"])?;
    restart(&cluster)?;
    let client = cluster.client(0).await?;
    // An update that changes nothing encrypts, once.
    let rewritten = client.merge(&format!("{MAPS}/old"), &json!({})).await?.success()?;
    assert_ne!(rewritten["metadata"]["resourceVersion"], before["metadata"]["resourceVersion"]);
    assert_eq!(client.merge(&format!("{MAPS}/old"), &json!({})).await?.success()?, rewritten);
    trireme(&cluster, "snapshot save early --dir=.")?;
    trireme(&cluster, &format!("keys reencrypt {KEYS}"))?;
    trireme(&cluster, "snapshot save late --dir=.")?;
    assert!(has_text(&cluster, "early", PLAIN)? && !has_text(&cluster, "late", PLAIN)?);

    eventually("the history", async || {
        Ok(client.get("/trireme/v1/history?limit=1").await?.status == 200)
    })
    .await?;
    client.post(MAPS, &map("new", HIDDEN)).await?.ok()?;
    client.merge(&format!("{MAPS}/new"), &map("new", "wrong")).await?.ok()?;
    trireme(&cluster, "undo configmap/new --yes")?;
    assert_eq!(client.get(&format!("{MAPS}/new")).await?.success()?["data"]["v"], HIDDEN);
    assert!(!has_text(&cluster, "m1", HIDDEN)?);

    // The state machine cannot add charges to an encrypted quota.
    let quotas = "/api/v1/namespaces/default/resourcequotas";
    client
        .post(quotas, &json!({"metadata": {"name": "q"}, "spec": {"hard": {"secrets": "3"}}}))
        .await?
        .ok()?;
    let is_counted = async || {
        Ok(client.get(&format!("{quotas}/q")).await?.json()?["status"]["used"]["secrets"] == "0")
    };
    eventually("the quota's usage", is_counted).await?;
    let secret = json!({"metadata": {"generateName": "s-"}});
    let posts = (0..6).map(|_| client.post("/api/v1/namespaces/default/secrets", &secret));
    let mut codes: Vec<u16> =
        futures::future::try_join_all(posts).await?.iter().map(|it| it.status.as_u16()).collect();
    codes.sort_unstable();
    assert_eq!(codes, [201, 201, 201, 403, 403, 403]);
    Ok(())
}

#[tokio::test]
async fn a_kms_plugin_protects_the_keys_through_rotations() -> Result<()> {
    if Plugin::is_missing() {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let directory = directory.path();
    let cluster = start(directory, &["kms"])?;
    let plain = fs::read_to_string(cluster.dir().join(KEYS))?;
    let client = cluster.client(0).await?;
    assert_eq!(client.get("/healthz/kms-providers").await?.status, 500);
    assert_eq!(client.get("/readyz").await?.status, 200);
    let plugin = Plugin::start(directory, &["key-1"])?;
    eventually("health", async || Ok(client.get("/healthz").await?.status == 200)).await?;
    assert!(has_text(&cluster, KEYS, "key-1")? && !has_text(&cluster, "m1", plain.trim())?);
    trireme(&cluster, &format!("keys add pki/secrets.key {KEYS}"))?;
    assert!(!has_text(&cluster, "m1", plain.trim())?);
    fs::write(
        cluster.dir().join("recovery"),
        trireme(&cluster, "snapshot recovery-key --tls-dir=m1/tls")?,
    )?;

    // Without the plugin the master serves, and the recovery key restores.
    drop(plugin);
    client.post(MAPS, &map("a", HIDDEN)).await?.ok()?;
    trireme(&cluster, "snapshot save backup --dir=.")?;
    let refusal =
        trireme(&cluster, &format!("snapshot restore backup --recovery-key={KEYS} --dir=a"))
            .unwrap_err();
    assert!(refusal.to_string().contains("KMS plugin \"vault\""), "{refusal}");
    trireme(&cluster, "snapshot restore backup --recovery-key=recovery --dir=b")?;

    // A start waits for it, and moves to its new key.
    drop(client);
    let plugin = std::thread::scope(|scope| {
        let starting = scope.spawn(|| restart(&cluster));
        while !starting.is_finished()
            && !cluster.local(&["logs", "m1"])?.contains("waiting for the KMS plugin")
        {
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        let plugin = Plugin::start(directory, &["key-2", "key-1"])?;
        starting.join().expect("no panic").map(|()| plugin)
    })?;
    drop(plugin);
    let _plugin = Plugin::start(directory, &["key-2"])?;
    configure(directory, &["identity", "kms"])?;
    restart(&cluster)?;
    assert_eq!(
        fs::read(cluster.dir().join(KEYS))?,
        fs::read(cluster.dir().join("pki/secrets.key"))?
    );
    assert_eq!(
        cluster.client(0).await?.get(&format!("{MAPS}/a")).await?.success()?["data"]["v"],
        HIDDEN
    );
    Ok(())
}

#[test]
fn a_recorded_wrapped_file_opens_only_with_its_kms_key() -> Result<()> {
    if Plugin::is_missing() {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let directory = directory.path();
    let open = |timeout_ms: u64| -> Result<String> {
        let mut file: Value =
            serde_json::from_slice(&fs::read(format!("{FIXTURES}/wrapped-secrets-key.json"))?)?;
        file["kms"]["endpoint"] = format!("unix://{}/kms.sock", directory.display()).into();
        file["kms"]["timeoutMs"] = timeout_ms.into();
        fs::write(directory.join("secrets.key"), file.to_string())?;
        let output = Command::new(binary())
            .args(["snapshot", "recovery-key", "--tls-dir"])
            .arg(directory)
            .output()?;
        Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
    };
    let key = format!("1 {}=", "A".repeat(43));
    for (key_id, signal, timeout_ms, expected) in [
        ("key-1", Signal::CONT, 30_000, key.as_str()),
        ("key-2", Signal::CONT, 30_000, "Decrypt failed: no such key"),
        ("key-1", Signal::STOP, 100, "no response within 100ms"),
    ] {
        let plugin = Plugin::start(directory, &[key_id])?;
        kill_process(Pid::from_child(&plugin.0), signal)?;
        let said = open(timeout_ms)?;
        assert!(said.contains(expected), "{said}");
    }
    Ok(())
}
