//! Authorization of administrative calls, and `trireme cluster` without a kubeconfig.

#[path = "administration/undo.rs"]
mod undo;

use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use api_client::v1;
use serde_json::Value;
use tests_e2e::cluster::{Cluster, binary};
use tonic::Code;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

/// Runs `trireme <args>`; its output, or its error output as an error.
fn trireme(args: &[&str]) -> Result<String> {
    let mut command = Command::new(binary());
    let output = command.args(args).env_remove("KUBECONFIG").env_remove("TRIREME_DIR").output()?;
    if !output.status.success() {
        bail!("{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// A channel to the first master with a certificate of this group, or without one.
async fn channel(cluster: &Cluster, group: Option<&str>) -> Result<Channel> {
    let ca = Certificate::from_pem(std::fs::read_to_string(cluster.dir().join("ca.crt"))?);
    let mut tls = ClientTlsConfig::new().ca_certificate(ca);
    if let Some(group) = group {
        let (directory, authority) =
            (tempfile::tempdir()?, cluster.dir().join("pki").display().to_string());
        let out = directory.path().display().to_string();
        let issue =
            ["certs", "client", "--user=somebody", "--authority", &authority, "--out", &out];
        trireme(&[&issue[..], &["--group", group]].concat())?;
        let read = |name: &str| std::fs::read_to_string(directory.path().join(name));
        tls = tls.identity(Identity::from_pem(read("somebody.crt")?, read("somebody.key")?));
    }
    let endpoint = Endpoint::from_shared(format!("https://{}", cluster.api(0)))?.tls_config(tls)?;
    Ok(endpoint.connect().await?)
}

/// The refusal of each call, `None` where it is allowed: reading the whole state, creating a token,
/// removing a member, joining without a token and with an invented one.
async fn refusals(channel: Channel) -> [Option<Code>; 5] {
    let mut maintenance = v1::maintenance_client::MaintenanceClient::new(channel.clone());
    let mut cluster = v1::cluster_client::ClusterClient::new(channel);
    let join = |token: &str| v1::JoinRequest {
        token: token.to_owned(),
        name: "m9".to_owned(),
        peer_address: "127.0.0.1:1".to_owned(),
        api_address: "127.0.0.1:2".to_owned(),
        ..v1::JoinRequest::default()
    };
    let made_up = format!("{}.{}.{}", "a".repeat(8), "b".repeat(32), "c".repeat(64));
    [
        maintenance.backup(v1::BackupRequest::default()).await.err().map(|status| status.code()),
        cluster
            .create_token(v1::CreateTokenRequest::default())
            .await
            .err()
            .map(|status| status.code()),
        cluster
            .remove(v1::MemberRequest { member: "nobody".to_owned() })
            .await
            .err()
            .map(|status| status.code()),
        cluster.join(join("")).await.err().map(|status| status.code()),
        cluster.join(join(&made_up)).await.err().map(|status| status.code()),
    ]
}

/// The peer port's authorization is tested in raft/node/tests/clusters/protocol.rs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn administrative_calls_need_an_authorized_identity() -> Result<()> {
    let store = Cluster::store(1, "http")?;
    let denied = Some(Code::PermissionDenied);
    let anonymous = Some(Code::Unauthenticated);
    let check = async |who: &str, group: Option<&str>, expected: [Option<Code>; 5]| -> Result<()> {
        let found = refusals(channel(&store, group).await?).await;
        ensure!(found == expected, "{who}: {found:?}, not {expected:?}");
        Ok(())
    };
    check("without a certificate", None, [anonymous, anonymous, anonymous, anonymous, denied])
        .await?;
    check("a node", Some("system:nodes"), [denied, denied, denied, anonymous, denied]).await?;
    check("for metrics", Some("system:monitoring"), [denied, denied, denied, anonymous, denied])
        .await?;
    check("another master", Some("trireme:masters"), [denied, denied, denied, anonymous, denied])
        .await?;
    check(
        "an administrator",
        Some("system:masters"),
        [None, None, Some(Code::NotFound), anonymous, denied],
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_says_that_it_has_no_objects() -> Result<()> {
    let store = Cluster::store(1, "http")?;
    let channel = channel(&store, Some("system:masters")).await?;
    let mut objects = v1::objects_client::ObjectsClient::new(channel);
    let outcome = objects.transact(v1::TransactRequest::default()).await;
    let refusal = outcome.err().context("the transaction has succeeded")?;
    ensure!(refusal.code() == Code::Unimplemented, "{refusal}");
    ensure!(refusal.message().contains("runs without Kubernetes"), "{refusal}");
    // By these the libraries tell it from a call that the master's release lacks.
    for name in ["trireme-reason", "trireme-applied"] {
        ensure!(refusal.metadata().contains_key(name), "no {name}: {refusal}");
    }
    Ok(())
}

/// A store has no kubeconfig: the commands take its directory, or an address and certificates.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_commands_work_without_a_kubeconfig() -> Result<()> {
    let store = Cluster::store(3, "http")?;
    let at = |name: &str| store.dir().join(name).display().to_string();
    let dir = store.dir().display().to_string();
    let status: Value =
        serde_json::from_str(&trireme(&["cluster", "status", "-o", "json", "--dir", &dir])?)?;
    ensure!(status["members"].as_array().is_some_and(|members| members.len() == 3), "{status}");
    let (server, ca, admin) = (store.api(1).to_string(), at("ca.crt"), at("admin"));
    let by_certificates =
        ["cluster", "status", "-o", "yaml", "--server", &server, "--ca", &ca, "--identity", &admin];
    let said = trireme(&by_certificates)?;
    ensure!(said.contains("\nmembers:\n") && said.contains("name: \"m3\""), "{said}");
    let follower = (store.leader().await? + 1) % 3;
    trireme(&["cluster", "transfer", &format!("m{}", follower + 1), "--dir", &dir])?;
    ensure!(store.leader().await? == follower, "leadership was handed over");

    let file = at("backup");
    let saved: Value =
        serde_json::from_str(&trireme(&["snapshot", "save", &file, "--dir", &dir, "-o", "json"])?)?;
    let inspected = trireme(&["snapshot", "inspect", &file, "-o", "yaml"])?;
    ensure!(
        saved["file"] == *file && inspected.contains(&format!("revision: {}\n", saved["revision"])),
        "{inspected}"
    );

    let error_of =
        |args: &[&str]| trireme(args).err().map(|error| error.to_string()).context("it is refused");
    for (args, advice) in [
        (vec!["cluster", "status", "--dir", "/nowhere"], "--kubeconfig"),
        (vec!["cluster", "status", "--ca", &ca, "--identity", &admin], "--server HOST:PORT"),
        (vec!["cluster", "promote", "m9", "--dir", &dir], "the members are m1, m2, m3"),
        (
            vec!["cluster", "recover", "--data-dir", &dir, "--tls-dir", "/nowhere"],
            "--tls-dir must name the directory",
        ),
        (vec!["snapshot", "save", "/nowhere/b", "--dir", "/nowhere"], "--server"),
        (vec!["snapshot", "inspect", "/nowhere/b"], "`trireme snapshot list`"),
    ] {
        let said = error_of(&args)?;
        ensure!(said.contains(advice), "{args:?}: {said:?} lacks {advice:?}");
    }
    Ok(())
}

/// A sample of the kubeconfigs in `tests/clients/scenarios.py`, for each kind of client that
/// commands have.
#[test]
fn commands_follow_the_routing_of_a_kubeconfig() -> Result<()> {
    if tests_skip::lacks(&["kubectl"]) {
        return Ok(());
    }
    let cluster = Cluster::up(1, 0)?;
    let plain: Value = serde_json::from_slice(
        &cluster.kubectl(&["config", "view", "--flatten", "-o=json"])?.stdout,
    )?;
    let file = cluster.dir().join("changed").display().to_string();
    let closed = tokio::net::TcpSocket::new_v4()?;
    closed.bind(([127, 0, 0, 1], 0).into())?;
    let server = format!("--server={}", cluster.api(0));
    let proxy = format!("http://{}", closed.local_addr()?);

    let all: &[&[&str]] =
        &[&["health", "--timeout-ms=60s"], &["top", "--once"], &["cluster", "status"]];
    for (field, value, commands, connects) in [
        ("tls-server-name", "kubernetes", all, true),
        ("tls-server-name", "other.invalid", all, false),
        ("tls-server-name", "other.invalid", &[&["health", "--timeout-ms=60s", &server]], true),
        // gRPC waits for a proxy until its deadline.
        ("proxy-url", &proxy, &all[..2], false),
    ] {
        let mut config = plain.clone();
        config["clusters"][0]["cluster"][field] = value.into();
        std::fs::write(&file, config.to_string())?;
        for command in commands {
            let outcome = trireme(&[command, &["--kubeconfig", &file][..]].concat());
            assert_eq!(outcome.is_ok(), connects, "{field}: {value}: {command:?}: {outcome:?}");
        }
    }
    Ok(())
}
