//! Whom masters trust: who becomes a member, removed masters, and certificates that are revoked or
//! expire.

#[path = "trust/catching_up.rs"]
mod catching_up;
#[path = "trust/encryption.rs"]
mod encryption;
#[path = "trust/handshakes.rs"]
mod handshakes;
#[path = "trust/joining.rs"]
mod joining;
#[path = "trust/overwriting.rs"]
mod overwriting;
#[path = "trust/removal.rs"]
mod removal;
#[path = "trust/revocation.rs"]
mod revocation;

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tests_e2e::client::{Credentials, Watch};
use tests_e2e::cluster::binary;
use tests_e2e::{Client, Cluster};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

/// Longer than anything here takes, on a busy machine.
const LIMIT: Duration = Duration::from_secs(40);

/// Runs a command in the cluster's directory, as its administrator.
fn trireme(cluster: &Cluster, line: &str) -> Result<String> {
    let mut command = Command::new(binary());
    let output = command
        .args(line.split(' '))
        .current_dir(cluster.dir())
        .env("KUBECONFIG", "kubeconfig")
        .output()?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Issues an administrator's certificate into a directory, and returns its stem.
fn administrator(cluster: &Cluster, user: &str, directory: &str) -> Result<String> {
    trireme(
        cluster,
        &format!(
            "certs client --authority=pki --user={user} --group=system:masters --out={directory}"
        ),
    )?;
    Ok(format!("{directory}/{user}"))
}

/// The certificate `<stem>.crt` in the cluster's directory.
fn credentials(cluster: &Cluster, stem: &str) -> Result<Credentials> {
    let at = |name: &str| cluster.dir().join(name);
    Credentials::read(&at("ca.crt"), &at(&format!("{stem}.crt")), &at(&format!("{stem}.key")))
}

async fn connect(cluster: &Cluster, master: usize, stem: &str) -> Result<Client> {
    Client::connect(cluster.api(master), &credentials(cluster, stem)?).await
}

/// The status of a request on a new connection.
async fn code(cluster: &Cluster, master: usize, stem: &str, path: &str) -> Result<u16> {
    Ok(connect(cluster, master, stem).await?.get(path).await?.status.as_u16())
}

/// A gRPC channel to any port of a master, with a certificate or without.
async fn channel(cluster: &Cluster, address: SocketAddr, stem: Option<&str>) -> Result<Channel> {
    let read = |name: &str| fs::read_to_string(cluster.dir().join(name));
    let mut tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read("ca.crt")?));
    if let Some(stem) = stem {
        tls = tls.identity(Identity::from_pem(
            read(&format!("{stem}.crt"))?,
            read(&format!("{stem}.key"))?,
        ));
    }
    Ok(Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls)?.connect().await?)
}

/// Waits until a condition holds. An error counts as "not yet".
async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let begun = Instant::now();
    loop {
        let found = holds().await;
        if matches!(found, Ok(true)) {
            return Ok(());
        }
        ensure!(begun.elapsed() < LIMIT, "{what}: {found:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until a master answers new connections with this certificate with 401.
async fn refused(cluster: &Cluster, master: usize, stem: &str) -> Result<()> {
    let what = format!("m{} refuses {stem}", master + 1);
    eventually(&what, async || Ok(code(cluster, master, stem, "/api").await? == 401)).await
}

/// Waits for the end of a watch.
async fn ended(mut watch: Watch) -> Result<()> {
    let end = async { while let Ok(Some(_)) = watch.next_line().await {} };
    tokio::time::timeout(LIMIT, end).await.context("the watch goes on")
}

fn members(cluster: &Cluster) -> Result<Vec<Value>> {
    let status: Value = serde_json::from_str(&cluster.ctl(&["status", "-o", "json"])?)?;
    Ok(status["members"].as_array().context("members")?.clone())
}

/// Waits until the members are so many voters.
async fn all_vote(cluster: &Cluster, count: usize) -> Result<()> {
    let holds = async || {
        members(cluster).map(|all| all.len() == count && all.iter().all(|m| m["voter"] == true))
    };
    eventually(&format!("{count} voters"), holds).await
}

/// Makes a join token with these flags.
fn token(cluster: &Cluster, flags: &[&str]) -> Result<String> {
    let made: Value =
        serde_json::from_str(&cluster.ctl(&[&["add", "-o", "json"], flags].concat())?)?;
    Ok(made["token"].as_str().context("a token")?.to_owned())
}

/// Kind and name of each revocation.
fn revocations(cluster: &Cluster) -> Result<Vec<String>> {
    let listed: Value = serde_json::from_str(&trireme(cluster, "certs revocations -o json")?)?;
    let text = |one: &Value| Some(format!("{} {}", one["kind"].as_str()?, one["name"].as_str()?));
    Ok(listed["revocations"].as_array().context("a list")?.iter().filter_map(text).collect())
}
