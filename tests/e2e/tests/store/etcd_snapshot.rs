//! Snapshots of etcd restored into Trireme, and Trireme's into etcd. Needs etcd, etcdctl and
//! etcdutl in the directory that `TRIREME_PEERS` names.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use api_client::{Client, Freshness, Options, Tls};
use serde_json::{Value, json};
use tests_e2e::cluster::{Cluster, binary};
use tests_e2e::etcd;
use tests_e2e::ports::Ports;

const SECRETS: &str = "/api/v1/namespaces/default/secrets";

/// etcd's programs.
#[derive(Clone)]
struct Peers {
    etcd: PathBuf,
    etcdctl: PathBuf,
    etcdutl: PathBuf,
}

fn peers() -> Option<Peers> {
    let (etcd, etcdctl) = (etcd::required("etcd")?, etcd::required("etcdctl")?);
    // Before 3.5, etcdctl has etcdutl's commands.
    let etcdutl = etcd::binaries("etcdutl").next().unwrap_or_else(|| etcdctl.clone());
    Some(Peers { etcd, etcdctl, etcdutl })
}

impl Peers {
    /// Checks the count of keys in a snapshot's status. etcdctl 3.4 counts the rows of its own
    /// tables as well.
    #[track_caller]
    fn check_count(&self, status: &Value, keys: &Value) {
        let (total, keys) =
            (status["totalKey"].as_u64().expect("a count"), keys.as_u64().expect("a count"));
        assert!(
            if self.etcdutl == self.etcdctl { total > keys } else { total == keys },
            "{status}, not {keys}"
        );
    }
}

/// An etcd of one member.
struct Etcd {
    process: Child,
    peers: Peers,
    address: String,
    _ports: Ports,
}

impl Etcd {
    fn start(peers: &Peers, data: &Path) -> Result<Self> {
        let ports = Ports::claim();
        let [client, peer] =
            [0, 1].map(|offset| format!("http://127.0.0.1:{}", ports.base() + offset));
        let process = Command::new(&peers.etcd)
            .arg("--data-dir")
            .arg(data)
            .args(["--name=e1", "--logger=zap", "--log-level=error", "--initial-cluster-state=new"])
            .args([
                format!("--listen-client-urls={client}"),
                format!("--advertise-client-urls={client}"),
            ])
            .args([
                format!("--listen-peer-urls={peer}"),
                format!("--initial-advertise-peer-urls={peer}"),
            ])
            .arg(format!("--initial-cluster=e1={peer}"))
            .stdout(Stdio::null())
            .spawn()?;
        let etcd = Self { process, peers: peers.clone(), address: client, _ports: ports };
        let begun = Instant::now();
        while etcd.ctl(&["endpoint", "health"]).is_err() {
            if begun.elapsed() > Duration::from_secs(30) {
                bail!("etcd does not serve");
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(etcd)
    }

    fn ctl(&self, args: &[&str]) -> Result<String> {
        run(Command::new(&self.peers.etcdctl).arg("--endpoints").arg(&self.address).args(args))
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn run(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    if !output.status.success() {
        bail!("{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn trireme(args: &[&str]) -> Result<String> {
    run(Command::new(binary()).arg("snapshot").args(args))
}

fn client(cluster: &Cluster) -> Result<Client> {
    let read = |name: &str| std::fs::read_to_string(cluster.dir().join(name));
    let tls =
        Tls { ca_pem: read("ca.crt")?, cert_pem: read("admin.crt")?, key_pem: read("admin.key")? };
    let masters = vec![cluster.api(0).to_string()];
    Ok(Client::new(&Options { masters, tls: Some(tls), deadline: Duration::from_secs(20) })?)
}

fn restored(file: &str, keys: &[&str]) -> Result<Cluster> {
    Cluster::from(1, 0, |dir, base_port| {
        let (dir, port) = (dir.display().to_string(), format!("--base-port={base_port}"));
        let fixed = ["restore", file, "--dir", &dir, "--masters=1", "--nodes=0", &port];
        trireme(&[&fixed[..], keys].concat()).map(drop)
    })
}

#[tokio::test]
async fn snapshot_restores_from_etcd_to_trireme_and_back() -> Result<()> {
    let Some(peers) = peers() else { return Ok(()) };
    let directory = tempfile::tempdir()?;
    let at = |name: &str| directory.path().join(name).display().to_string();
    let revision = {
        let etcd = Etcd::start(&peers, &directory.path().join("etcd-1"))?;
        fill(&etcd)?;
        etcd.ctl(&["snapshot", "save", &at("from-etcd")])?;
        let status: Value = serde_json::from_str(&etcd.ctl(&["get", "none", "-w", "json"])?)?;
        status["header"]["revision"].as_u64().context("a revision")?
    };
    let summary: Value =
        serde_json::from_str(&trireme(&["inspect", &at("from-etcd"), "-o", "json"])?)?;
    assert_eq!(
        (&summary["format"], &summary["revision"], &summary["leases"]),
        (&json!("etcd"), &json!(revision), &json!(1))
    );
    let cluster = restored(&at("from-etcd"), &[])?;
    let all = client(&cluster)?;
    let (entries, now) = all.list("/many/", Freshness::Linearizable).collect().await?;
    assert_eq!(entries.len(), 299);
    assert!(now > revision + 999_999_999);
    let twice = all.get("/twice", Freshness::Linearizable).await?.0.context("it was written")?;
    assert_eq!((twice.value.as_ref(), twice.version), (&b"second"[..], 2));
    let leased =
        all.get("/leased", Freshness::Linearizable).await?.0.context("its lease is long")?;
    assert_ne!(leased.lease, 0);
    cluster.client(0).await?.post(SECRETS, &json!({"metadata": {"name": "s"}})).await?.success()?;

    // And back.
    let dir = cluster.dir().display().to_string();
    trireme(&["save", &at("from-trireme"), "--dir", &dir, "--format", "etcd"])?;
    drop(cluster);
    let status = run(Command::new(&peers.etcdutl).args([
        "snapshot",
        "status",
        &at("from-trireme"),
        "-w",
        "json",
    ]))?;
    let status: Value = serde_json::from_str(&status)?;
    let summary: Value =
        serde_json::from_str(&trireme(&["inspect", &at("from-trireme"), "-o", "json"])?)?;
    peers.check_count(&status, &summary["keys"]);
    run(Command::new(&peers.etcdutl).args([
        "snapshot",
        "restore",
        &at("from-trireme"),
        "--data-dir",
        &at("etcd-2"),
    ]))?;
    let etcd = Etcd::start(&peers, &directory.path().join("etcd-2"))?;
    assert_eq!(
        etcd.ctl(&["get", "/many/", "--prefix", "--keys-only", "--limit=1000"])?
            .split_whitespace()
            .count(),
        299
    );
    assert_eq!(etcd.ctl(&["get", "/twice", "--print-value-only"])?.trim(), "second");
    assert!(etcd.ctl(&["lease", "list"])?.contains("found 1 leases"));
    let past = etcd
        .ctl(&["get", "/twice", "--rev=5"])
        .err()
        .map(|error| error.to_string())
        .unwrap_or_default();
    assert!(past.contains("compacted"), "{past}");
    etcd.ctl(&["put", "/twice", "third"])?;
    drop(etcd);

    // Objects come back as objects, and Secrets encrypted.
    let again = restored(&at("from-trireme"), &[])?;
    let secret = again.client(0).await?.get(&format!("{SECRETS}/s")).await?.success()?;
    let version: u64 =
        secret["metadata"]["resourceVersion"].as_str().context("a version")?.parse()?;
    assert!(version > 2_000_000_000, "{version}");
    let dir = again.dir().display().to_string();
    trireme(&["save", &at("again"), "--dir", &dir])?;
    let summary: Value = serde_json::from_str(&trireme(&["inspect", &at("again"), "-o", "json"])?)?;
    assert_eq!(summary["sealed"], 1);
    Ok(())
}

#[tokio::test]
async fn etcdctl_saves_secrets_encrypted() -> Result<()> {
    const MARKER: &str = "Zq7xKv9wRj4m";
    let Some(peers) = peers() else { return Ok(()) };
    let directory = tempfile::tempdir()?;
    let at = |name: &str| directory.path().join(name).display().to_string();
    let cluster = Cluster::up(1, 0)?;
    let secret = json!({"metadata": {"name": "s"}, "data": {"password": MARKER}});
    let created = cluster.client(0).await?.post(SECRETS, &secret).await?.success()?;

    run(Command::new(&peers.etcdctl)
        .args(["--cacert=ca.crt", "--cert=admin.crt", "--key=admin.key"])
        .arg(format!("--endpoints=https://{}", cluster.etcd(0)))
        .args(["snapshot", "save", &at("saved")])
        .current_dir(cluster.dir()))?;
    let file = std::fs::read(at("saved"))?;
    assert!(!file.windows(MARKER.len()).any(|window| window == MARKER.as_bytes()));
    run(Command::new(&peers.etcdutl).args(["snapshot", "status", &at("saved")]))?;

    let keys = cluster.dir().join("pki").display().to_string();
    std::fs::write(at("key"), trireme(&["recovery-key", "--tls-dir", &keys])?)?;
    drop(cluster);
    let refusal = trireme(&["restore", &at("saved"), "--dir", &at("locked")]).unwrap_err();
    assert!(refusal.to_string().contains("give the recovery key"), "{refusal}");
    let again = restored(&at("saved"), &["--recovery-key", &at("key")])?;
    let read = again.client(0).await?.get(&format!("{SECRETS}/s")).await?.success()?;
    assert_eq!(read["data"], secret["data"]);
    assert_eq!(read["metadata"]["uid"], created["metadata"]["uid"]);
    Ok(())
}

/// `etcdctl snapshot save` from a store of three, read by etcd's tools and by Trireme's.
#[tokio::test]
async fn etcdctl_saves_a_snapshot_of_any_member() -> Result<()> {
    let Some(peers) = peers() else { return Ok(()) };
    let directory = tempfile::tempdir()?;
    let at = |name: &str| directory.path().join(name).display().to_string();
    let store = Cluster::store(3, "http")?;
    let ctl = |member: usize, args: &[&str]| {
        let endpoint = format!("http://{}", store.etcd(member));
        run(Command::new(&peers.etcdctl).args(["--endpoints", &endpoint]).args(args))
    };
    for number in 0..200 {
        ctl(number % 3, &["put", &format!("/many/{number:03}"), &"v".repeat(number * 40)])?;
    }
    ctl(0, &["del", "/many/007"])?;
    // Each member has all of it, whoever leads.
    for member in 0..3 {
        ctl(member, &["get", "/many/000"])?;
        let name = at(&format!("saved-{member}"));
        assert!(ctl(member, &["snapshot", "save", &name])?.contains("Snapshot saved at"));
        let status =
            run(Command::new(&peers.etcdutl).args(["snapshot", "status", &name, "-w", "json"]))?;
        let status: Value = serde_json::from_str(&status)?;
        peers.check_count(&status, &json!(199));
        assert_eq!(status["revision"], 201, "{status}");
    }
    drop(store);
    let data = at("etcd");
    run(Command::new(&peers.etcdutl).args([
        "snapshot",
        "restore",
        &at("saved-1"),
        "--data-dir",
        &data,
    ]))?;
    let etcd = Etcd::start(&peers, Path::new(&data))?;
    assert_eq!(etcd.ctl(&["get", "/many/003", "--print-value-only"])?.trim(), "v".repeat(120));
    assert_eq!(
        etcd.ctl(&["get", "/many/", "--prefix", "--keys-only"])?.split_whitespace().count(),
        199
    );
    drop(etcd);
    let cluster = restored(&at("saved-2"), &[])?;
    let (entries, _) = client(&cluster)?.list("/many/", Freshness::Linearizable).collect().await?;
    assert_eq!(entries.len(), 199);
    Ok(())
}

fn fill(etcd: &Etcd) -> Result<()> {
    for number in 0..300 {
        etcd.ctl(&["put", &format!("/many/{number:03}"), &"v".repeat(number * 20)])?;
    }
    etcd.ctl(&["del", "/many/007"])?;
    etcd.ctl(&["put", "/twice", "first"])?;
    etcd.ctl(&["put", "/twice", "second"])?;
    let granted = etcd.ctl(&["lease", "grant", "100000"])?;
    let lease = granted.split_whitespace().nth(1).context("a lease")?;
    etcd.ctl(&["put", "/leased", "v", &format!("--lease={lease}")])?;
    etcd.ctl(&["del", "/none", "--prefix"])?;
    Ok(())
}
