//! A restored cluster has all features of its release before its last master has started.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use tests_e2e::build::PREVIOUS_LEVEL;
use tests_e2e::cluster::Cluster;

use super::snapshot;

const CORE: &str = "/api/v1/namespaces/default";
/// An election takes a second; this is for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Restores a backup into three masters, and starts two.
async fn restore_without_m3() -> Result<Cluster> {
    let source = Cluster::up(1, 0)?;
    let at = |name: &str| source.dir().join(name).display().to_string();
    let begun = Instant::now();
    let client = source.client(0).await?;
    while client.get(&format!("{CORE}/serviceaccounts/default")).await?.ok().is_err() {
        ensure!(begun.elapsed() < TIMEOUT, "the namespace gets no ServiceAccount");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    snapshot(&["save", &at("backup"), "--dir", &at("")])?;

    let restored = Cluster::stopped(3, |dir, port| {
        let (dir, port) = (format!("--dir={}", dir.display()), format!("--base-port={port}"));
        let key = format!("--recovery-key={}", at("pki/secrets.key"));
        snapshot(&["restore", &at("backup"), "--masters=3", "--nodes=0", &dir, &port, &key])
            .map(drop)
    })?;
    // Each command waits for the quorum.
    std::thread::scope(|scope| {
        let other = scope.spawn(|| restored.start("m2"));
        restored.start("m1").and(other.join().expect("the command does not panic"))
    })?;
    Ok(restored)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_three_restored_masters_have_all_features() -> Result<()> {
    let cluster = restore_without_m3().await?;
    let client = cluster.client(cluster.leader().await?).await?;
    assert!(cluster.pid("m3").is_err(), "m3 has started");
    for master in 0..2 {
        let standing = cluster.standing(master).await?;
        assert!(standing["clusterLevel"].as_u64() >= Some(PREVIOUS_LEVEL), "{standing}");
    }

    let object = json!({"metadata": {"generateName": "once-"}});
    let mut names = Vec::new();
    for master in 0..2 {
        let retrying = cluster.client(master).await?.with_request_id("once");
        let created = retrying.post(&format!("{CORE}/configmaps"), &object).await?.success()?;
        names.push(created["metadata"]["name"].clone());
    }
    assert_eq!(names[0], names[1], "one request id has made two objects");

    let pod = json!({"metadata": {"name": "p"}, "spec": {
        "containers": [{"name": "c", "image": "i"}],
        "volumes": [{"name": "v", "emptyDir": {"mode": 0o700}}],
    }});
    let pod = client.post(&format!("{CORE}/pods"), &pod).await?.success()?;
    assert_eq!(pod["spec"]["volumes"][0]["emptyDir"]["mode"], 0o700);

    let path = format!("{CORE}/serviceaccounts/default/token");
    let issued = client.post(&path, &json!({"spec": {}})).await?.success()?;
    let token = issued["status"]["token"].as_str().context("a token")?;
    let (header, _) = token.split_once('.').context("a JWT")?;
    let header: Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(header)?)?;
    assert_eq!(header["alg"], "ES256");
    Ok(())
}
