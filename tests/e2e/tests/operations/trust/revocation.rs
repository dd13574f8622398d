//! Revoked and expired certificates, on every port and on connections that are open.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use api_client::v1;
use api_client::v1::cluster_client::ClusterClient;
use api_proto::etcd::etcdserverpb::RangeRequest;
use api_proto::etcd::etcdserverpb::kv_client::KvClient;
use rcgen::{CertificateParams, DnType, Issuer, KeyPair};
use serde_json::json;
use tests_e2e::Cluster;
use tests_e2e::cluster::binary;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;

use super::{
    LIMIT, administrator, all_vote, channel, code, connect, credentials, ended, eventually,
    refused, revocations, trireme,
};

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const WATCH: &str = "/api/v1/namespaces/default/configmaps?watch=true";
/// Connections are closed 0.2 s after a revocation is applied; the rest is for a busy machine.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

/// The local ends of this machine's established TCP connections to a port.
fn connections_to(port: u16) -> Result<BTreeSet<String>> {
    let (table, remote) = (fs::read_to_string("/proc/net/tcp")?, format!(":{port:04X}"));
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    Ok(rows
        .filter(|row| row[2].ends_with(&remote) && row[3] == "01")
        .map(|row| row[1].to_owned())
        .collect())
}

fn range() -> RangeRequest {
    RangeRequest { key: "k".into(), ..RangeRequest::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_is_in_force_on_every_master_and_port() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let revoked = [("ann", "a"), ("bob", "b"), ("eve", "e"), ("eve", "f")];
    let revoked = revoked
        .iter()
        .map(|(user, directory)| administrator(&cluster, user, directory))
        .collect::<Result<Vec<_>>>()?;
    let kept = connect(&cluster, 0, &administrator(&cluster, "ann", "kept")?).await?;
    let mut open = Vec::new();
    for (master, stem) in (0..3).flat_map(|master| revoked.iter().map(move |stem| (master, stem))) {
        let client = connect(&cluster, master, stem).await?;
        let mut etcd = KvClient::new(channel(&cluster, cluster.etcd(master), Some(stem)).await?);
        let mut grpc =
            ClusterClient::new(channel(&cluster, cluster.api(master), Some(stem)).await?);
        etcd.range(range()).await?;
        grpc.status(v1::ClusterStatusRequest {}).await?;
        open.push((client.watch(WATCH).await?, client, etcd, grpc));
    }
    let shown = trireme(&cluster, "certs show b/bob.crt")?;
    let serial = shown.trim_end().rsplit(' ').next().context("a serial")?;
    trireme(
        &cluster,
        &format!("certs revoke --yes a/ann.crt --serial={} --user=eve", serial.to_uppercase()),
    )?;
    for (watch, client, mut etcd, mut grpc) in open {
        ended(watch).await?;
        assert!(client.get("/api").await.is_err(), "the connection is closed");
        // These clients connect again.
        let etcd_refuses = async || {
            Ok(etcd.range(range()).await.is_err_and(|s| s.code() == Code::PermissionDenied))
        };
        eventually("etcd's port refuses", etcd_refuses).await?;
        let status = v1::ClusterStatusRequest {};
        eventually("gRPC refuses", async || {
            Ok(grpc.status(status).await.is_err_and(|s| s.code() == Code::Unauthenticated))
        })
        .await?;
    }
    kept.get("/api").await?.ok()?;
    assert_eq!(code(&cluster, 1, &administrator(&cluster, "eve", "new")?, "/api").await?, 200);
    let listed = revocations(&cluster)?;
    assert!(
        listed.len() == 3
            && listed.contains(&format!("serial {serial}"))
            && listed[2] == "user eve",
        "{listed:?}"
    );
    for (line, why) in [
        ("ca.crt", "of a CA"),
        ("--serial=xyz", "no serial number"),
        ("--user=", "1 to 1024 bytes"),
    ] {
        let said = trireme(&cluster, &format!("certs revoke --yes {line}"))
            .err()
            .context("a refusal")?
            .to_string();
        assert!(said.contains(why), "{said}");
    }

    for name in ["m1", "m2", "m3"] {
        cluster.kill(name)?;
    }
    cluster.local(&["up"])?;
    for (master, stem) in revoked.iter().enumerate() {
        assert_eq!(code(&cluster, master % 3, stem, "/api").await?, 401, "{stem} after a restart");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn revocations_are_restored_from_a_backup() -> Result<()> {
    let old = Cluster::up(3, 0)?;
    let (jane, joe) =
        (administrator(&old, "jane", "people")?, administrator(&old, "joe", "people")?);
    trireme(&old, "certs revoke --yes people/jane.crt")?;
    old.local(&["remove", "m3"])?;
    eventually("m3 is revoked", async || Ok(revocations(&old)?.len() == 2)).await?;
    trireme(&old, "snapshot save backup --dir=.")?;
    let restored = Cluster::from(1, 0, |dir, port| {
        let flags =
            format!("--masters=1 --nodes=0 --base-port={port} --secrets-key=pki/secrets.key");
        trireme(&old, &format!("snapshot restore backup --dir={} {flags}", dir.display()))?;
        // With the same CA, and the certificates that it has issued.
        Command::new("cp")
            .args(["-r", "ca.crt", "pki", "people"])
            .arg(dir)
            .current_dir(old.dir())
            .status()?;
        Ok(())
    })?;
    assert_eq!(
        [code(&restored, 0, &jane, "/api").await?, code(&restored, 0, &joe, "/api").await?],
        [401, 200]
    );
    assert_eq!(revocations(&restored)?, revocations(&old)?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_with_a_revoked_certificate_is_sent_nothing() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    cluster.ctl(&["transfer", "m1"])?;
    // A master's peer port is ten above that of etcd's API.
    let peer_port = cluster.etcd(2).port() + 10;
    let before = connections_to(peer_port)?;
    assert!(!before.is_empty(), "the leader sends to m3");
    trireme(&cluster, &format!("certs revoke --yes m3/tls/peer.crt --server={}", cluster.api(0)))?;
    let deadline = Instant::now() + CLOSE_LIMIT;
    eventually("m3 is cut off", async || Ok(code(&cluster, 2, "admin", "/readyz").await? != 200))
        .await?;
    // m3 is refused, and so unready, before the connections that send to it are closed.
    eventually("the connections to m3 are closed", async || {
        let is_late = Instant::now() > deadline;
        let are_closed = connections_to(peer_port)?.is_disjoint(&before);
        assert!(
            are_closed || !is_late,
            "a connection to m3 is open {CLOSE_LIMIT:?} after the revocation"
        );
        Ok(are_closed)
    })
    .await?;
    let late = format!("{CONFIG_MAPS}/late");
    let created = cluster
        .client(0)
        .await?
        .post(CONFIG_MAPS, &json!({"metadata": {"name": "late"}}))
        .await?
        .success()?;
    let revision =
        created["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok());
    assert!(cluster.standing(2).await?["revision"].as_u64() < revision);
    trireme(&cluster, "certs issue --authority=pki --admin=unused --master=m3=m3/tls --renew")?;
    eventually("m3 catches up", async || Ok(code(&cluster, 2, "admin", &late).await? == 200))
        .await?;
    all_vote(&cluster, 3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_that_expires_loses_its_open_connections() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    let read = |name: &str| fs::read_to_string(cluster.dir().join(name));
    let issuer =
        Issuer::from_ca_cert_pem(&read("ca.crt")?, KeyPair::from_pem(&read("pki/ca.key")?)?)?;
    let (key, mut params) =
        (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, CertificateParams::default());
    params.distinguished_name.push(DnType::OrganizationName, "system:masters");
    // Long enough to connect on a busy machine.
    let end = SystemTime::now() + Duration::from_secs(8);
    params.not_after = end.into();
    fs::write(cluster.dir().join("brief.crt"), params.signed_by(&key, &issuer)?.pem())?;
    fs::write(cluster.dir().join("brief.key"), key.serialize_pem())?;
    let client = connect(&cluster, 0, "brief").await?;
    let mut etcd = KvClient::new(channel(&cluster, cluster.etcd(0), Some("brief")).await?);
    etcd.range(range()).await?;
    ended(client.watch(WATCH).await?).await?;
    assert!(SystemTime::now() > end, "not before its time");
    assert!(client.get("/api").await.is_err() && etcd.range(range()).await.is_err());
    assert_eq!(code(&cluster, 0, "brief", "/api").await?, 401);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_node_certificate_is_good_for_its_renewal_alone() -> Result<()> {
    let cluster = Cluster::up(1, 2)?;
    let read = |name: &str| fs::read_to_string(cluster.dir().join(name));
    let own = Issuer::from_ca_cert_pem(&read("ca.crt")?, KeyPair::from_pem(&read("pki/ca.key")?)?)?;
    let forged = Issuer::from_ca_cert_pem(
        &read("ca.crt")?,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
    )?;
    for path in ["/api/v1/nodes/node-1", "/api/v1/nodes/node-2"] {
        eventually("the Node exists", async || Ok(code(&cluster, 0, "admin", path).await? == 200))
            .await?;
    }
    trireme(&cluster, "certs revoke --yes --user=system:node:node-2")?;
    for (node, group, issuer, expected) in [
        ("node-1", "system:masters", &own, 401),
        ("node-1", "system:nodes", &forged, 401),
        ("node-2", "system:nodes", &own, 401),
        ("deleted", "system:nodes", &own, 403),
        ("node-1", "system:nodes", &own, 200),
    ] {
        let (key, mut params) =
            (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, CertificateParams::default());
        let request = params.serialize_request(&key)?.pem()?;
        params.distinguished_name.push(DnType::CommonName, format!("system:node:{node}"));
        params.distinguished_name.push(DnType::OrganizationName, group);
        (params.not_before, params.not_after) = (
            (SystemTime::now() - Duration::from_secs(200)).into(),
            (SystemTime::now() - Duration::from_secs(100)).into(),
        );
        fs::write(cluster.dir().join("old.crt"), params.signed_by(&key, issuer)?.pem())?;
        fs::write(cluster.dir().join("old.key"), key.serialize_pem())?;
        assert_eq!(code(&cluster, 0, "old", "/api").await?, 401);
        let answer = connect(&cluster, 0, "old")
            .await?
            .post("/trireme/node-certificate", &json!(request))
            .await?;
        assert_eq!(answer.status.as_u16(), expected, "{node} in {group}");
        if let Some(renewed) = answer.json()?.as_str() {
            fs::write(cluster.dir().join("old.crt"), renewed)?;
            assert_eq!(code(&cluster, 0, "old", "/api/v1/nodes/node-1").await?, 200);
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_loses_its_certificate_and_its_tunnel() -> Result<()> {
    const NODE: &str = "nodes/tls/node-1";
    const PATH: &str = "/api/v1/nodes/node-1";
    let cluster = Cluster::up(1, 2)?;
    eventually("the Node exists", async || Ok(code(&cluster, 0, "admin", PATH).await? == 200))
        .await?;
    let mut tunnel =
        credentials(&cluster, NODE)?.secure(TcpStream::connect(cluster.api(0)).await?).await?;
    let upgrade = "GET /trireme/tunnel HTTP/1.1\r\nhost: m1\r\nconnection: upgrade\r\nupgrade: trireme-tunnel\r\n\r\n";
    tunnel.write_all(upgrade.as_bytes()).await?;
    let mut status = [0; 12];
    tunnel.read_exact(&mut status).await?;
    assert_eq!(&status, b"HTTP/1.1 101");
    // What another node asks when this one is a client of its port.
    let other = connect(&cluster, 0, "nodes/tls/node-2").await?;
    let certificate = json!({
        "user": "system:node:node-1", "groups": [], "serial": "1", "keyHash": vec![0; 32], "issuedUs": 0, "notAfterS": 0,
    });
    let ask = async |known: Option<bool>| {
        other
            .post("/trireme/revocation-check", &json!({"certificate": certificate, "known": known}))
            .await?
            .success()
    };
    assert_eq!(ask(None).await?, false);

    let mut command = tokio::process::Command::new(binary());
    let removal = command
        .args(["cluster", "remove-node", "node-1", "--yes", "--dir"])
        .arg(cluster.dir())
        .output();
    let (answer, removed) = tokio::join!(ask(Some(false)), removal);
    assert!(answer? == true && removed?.status.success());
    // The master closes a silent tunnel too, but only after half a minute.
    let closed =
        tokio::time::timeout(LIMIT / 2, tunnel.read_to_end(&mut Vec::new())).await.map(drop);
    closed.context("the tunnel stays open")?;
    refused(&cluster, 0, NODE).await?;
    assert_eq!(code(&cluster, 0, "admin", PATH).await?, 404);
    other.get("/api/v1/nodes/node-2").await?.ok()?;
    assert!(cluster.ctl(&["remove-node", "node-1", "--yes"])?.contains("there is no such Node"));
    trireme(&cluster, "certs issue --authority=pki --admin=unused --node=node-1=again")?;
    assert_eq!(code(&cluster, 0, "again/node-1", "/api").await?, 200);
    Ok(())
}
