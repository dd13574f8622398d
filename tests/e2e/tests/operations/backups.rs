//! Scheduled backups: the leader makes, checks and prunes them, reports their state, and they can
//! be restored.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use tests_e2e::cluster::{Cluster, binary};

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `trireme snapshot`; its output.
fn snapshot(args: &[&str], variables: &[(&str, &str)]) -> Result<String> {
    let output = Command::new(binary())
        .arg("snapshot")
        .args(args)
        .envs(variables.iter().copied())
        .output()?;
    if !output.status.success() {
        bail!("snapshot {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The backup status that the leader reports, once it is as expected.
async fn wait_for_status(cluster: &Cluster, expected: impl Fn(&Value) -> bool) -> Result<Value> {
    let begun = Instant::now();
    let mut last = Value::Null;
    while begun.elapsed() < TIMEOUT {
        for index in 0..cluster.masters() {
            if let Ok(standing) = cluster.standing(index).await
                && standing["leads"] == true
            {
                last = standing["backups"].clone();
                if expected(&last) {
                    return Ok(last);
                }
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    bail!("the leader still reports {last}")
}

fn files(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// Restores a backup into a cluster of one master; the object that [`write`] created.
async fn restore(from: &str, key: &Path, variables: &[(&str, &str)]) -> Result<Value> {
    let key = key.display().to_string();
    let cluster = Cluster::from(1, 0, |dir, base_port| {
        let (dir, port) = (dir.display().to_string(), format!("--base-port={base_port}"));
        let args = [
            "restore",
            from,
            "--dir",
            &dir,
            "--masters=1",
            "--nodes=0",
            &port,
            "--secrets-key",
            &key,
        ];
        snapshot(&args, variables).map(drop)
    })?;
    cluster.client(0).await?.get(&format!("{CONFIG_MAPS}/kept")).await?.success()
}

async fn write(cluster: &Cluster) -> Result<Value> {
    let object = json!({"metadata": {"name": "kept"}, "data": {"a": "b"}});
    cluster.client(cluster.leader().await?).await?.post(CONFIG_MAPS, &object).await?.success()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_continue_after_failover_and_report_errors() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let target = directory.path().join("backups");
    let at = target.display().to_string();
    let variables = [
        ("TRIREME_BACKUP_TO", at.as_str()),
        ("TRIREME_BACKUP_EVERY", "1s"),
        ("TRIREME_BACKUP_KEEP", "3"),
    ];
    let cluster = Cluster::with_variables(3, 0, &variables)?;
    let written = write(&cluster).await?;
    let first = wait_for_status(&cluster, |now| now["kept"] == 3).await?;

    let leader = format!("m{}", cluster.leader().await? + 1);
    cluster.kill(&leader)?;
    let later = wait_for_status(&cluster, |now| {
        now["lastS"].as_u64() > first["lastS"].as_u64() && now["failing"] == ""
    })
    .await?;
    cluster.start(&leader)?;
    ensure!(later["place"] == at.as_str() && later["everyS"] == 1, "{later}");
    let names = files(&target);
    // One more while the oldest is being deleted.
    ensure!(
        (3..=4).contains(&names.iter().filter(|name| name.ends_with(".backup")).count()),
        "{names:?}"
    );

    // The directory disappears, and comes back.
    let away = directory.path().join("away");
    std::fs::rename(&target, &away)?;
    std::fs::write(&target, "not a directory")?;
    let failing = wait_for_status(&cluster, |now| now["failing"] != "").await?;
    ensure!(
        failing["lastS"].as_u64() >= later["lastS"].as_u64(),
        "earlier backups are still reported: {failing}"
    );
    let index = cluster.leader().await?;
    let metrics = cluster.client(index).await?.get("/metrics").await?;
    let metrics = String::from_utf8_lossy(&metrics.body).into_owned();
    ensure!(
        metrics.lines().any(|line| line == "trireme_backup_failing 1"),
        "no failure in the metrics"
    );
    std::fs::remove_file(&target)?;
    std::fs::rename(&away, &target)?;
    let newest = wait_for_status(&cluster, |now| {
        now["failing"] == "" && now["lastS"].as_u64() > failing["lastS"].as_u64()
    })
    .await?;

    let name = newest["lastName"].as_str().context("a name")?;
    let copy = directory.path().join("copy.backup");
    std::fs::copy(target.join(name), &copy).or_else(|_| {
        // It was pruned in the meantime: take the newest.
        std::fs::copy(
            target.join(
                files(&target)
                    .into_iter()
                    .rfind(|name| name.ends_with(".backup"))
                    .unwrap_or_default(),
            ),
            &copy,
        )
    })?;
    let key = directory.path().join("secrets.key");
    std::fs::copy(cluster.dir().join("pki/secrets.key"), &key)?;
    let listed = snapshot(&["list", &at], &[])?;
    ensure!(listed.lines().count() >= 4 && listed.starts_with("NAME"), "{listed}");
    drop(cluster);
    let again = restore(&copy.display().to_string(), &key, &[]).await?;
    ensure!(again["metadata"]["uid"] == written["metadata"]["uid"], "{again}");
    Ok(())
}

/// Creates an object, and waits for the segment that has it. Returns its revision, and that
/// segment.
async fn write_and_back_up(
    cluster: &Cluster,
    target: &Path,
    path: &str,
    object: Value,
) -> Result<(u64, PathBuf)> {
    let created =
        cluster.client(cluster.leader().await?).await?.post(path, &object).await?.success()?;
    let revision: u64 =
        created["metadata"]["resourceVersion"].as_str().context("a revision")?.parse()?;
    let segments = target.join("continuous/changes");
    let last_revision =
        |name: &str| name.strip_suffix(".changes")?.rsplit('-').nth(2)?.parse::<u64>().ok();
    let begun = Instant::now();
    loop {
        let has_base =
            files(&target.join("continuous")).iter().any(|name| name.ends_with(".backup"));
        if has_base
            && let Some(name) =
                files(&segments).iter().find(|name| last_revision(name) >= Some(revision))
        {
            return Ok((revision, segments.join(name)));
        }
        ensure!(begun.elapsed() < TIMEOUT, "no segment has revision {revision}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_continuous_backup_restores_up_to_a_point_or_to_damage() -> Result<()> {
    const SECRETS: &str = "/api/v1/namespaces/default/secrets";
    let directory = tempfile::tempdir()?;
    let at = |name: &str| directory.path().join(name).display().to_string();
    let target = directory.path().join("backups");
    let cluster = Cluster::with_variables(1, 0, &[("TRIREME_BACKUP_TO", &at("backups"))])?;
    let named = |name: &str| json!({"metadata": {"name": name}});
    write_and_back_up(&cluster, &target, SECRETS, named("s")).await?;
    let (middle, segment) =
        write_and_back_up(&cluster, &target, CONFIG_MAPS, named("middle")).await?;
    cluster.local(&["down"])?;
    cluster.local(&["up"])?;
    let (last, _) = write_and_back_up(&cluster, &target, CONFIG_MAPS, named("kept")).await?;
    std::fs::copy(cluster.dir().join("pki/secrets.key"), at("key"))?;
    cluster.local(&["down"])?;
    // On a slow machine a scheduled backup has become due, which would stand in for a damaged
    // segment.
    for name in files(&target).iter().filter(|name| name.ends_with(".backup")) {
        std::fs::remove_file(target.join(name))?;
    }
    ensure!(
        restore(&at("backups"), Path::new(&at("key")), &[]).await?["metadata"]["name"] == "kept"
    );

    let summary = |flags: &[&str]| -> Result<Value> {
        let printed = snapshot(
            &[&["restore", &at("backups"), "--dir", &at("new"), "--masters=1", "-ojson"], flags]
                .concat(),
            &[],
        )?;
        std::fs::remove_dir_all(at("new"))?;
        Ok(serde_json::from_str(&printed)?)
    };
    let key = format!("--recovery-key={}", at("key"));
    let earlier = summary(&[&key, &format!("--at={middle}")])?;
    ensure!(earlier["fromRevision"] == middle && earlier["warnings"] == json!([]), "{earlier}");
    ensure!(earlier["revision"].as_u64() >= Some(last + 1_000_000_000), "{earlier}");
    ensure!(
        summary(&["--without-secrets"])?["warnings"]
            == json!(["secrets/default/s is not restored"])
    );

    std::fs::write(at("wrong"), format!("1 {}=\n", "A".repeat(43)))?;
    let refused = summary(&["--recovery-key", &at("wrong")]).expect_err("a wrong key").to_string();
    ensure!(refused.contains("wrong key") && refused.contains("does not decrypt"), "{refused}");

    let name = segment.file_name().context("a name")?.to_string_lossy();
    let ends_before_segment = |expected: &str| {
        let found = summary(&[&key])?;
        let warning = found["warnings"][0].as_str().unwrap_or_default();
        ensure!(warning.contains(&*name) && warning.contains(expected), "{found}");
        ensure!(
            found["fromRevision"].as_u64().is_some_and(|revision| revision < middle),
            "{found}"
        );
        let point = format!("--at={middle}");
        let refused = summary(&[&key, &point]).expect_err("a gap").to_string();
        ensure!(
            refused.contains(&format!("revision {}: add --nearest", found["fromRevision"])),
            "{refused}"
        );
        ensure!(summary(&[&key, &point, "--nearest"])?["fromRevision"] == found["fromRevision"]);
        Ok(())
    };
    std::fs::write(&segment, &std::fs::read(&segment)?[..40])?;
    ends_before_segment("is truncated")?;
    std::fs::remove_file(&segment)?;
    ends_before_segment("is missing")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_under_a_new_ca_leaves_the_old_keys_useless() -> Result<()> {
    const SECRETS: &str = "/api/v1/namespaces/default/secrets";
    let directory = tempfile::tempdir()?;
    let at = |name: &str| directory.path().join(name).display().to_string();
    let target = directory.path().join("backups");
    let cluster = Cluster::with_variables(1, 0, &[("TRIREME_BACKUP_TO", &at("backups"))])?;
    let own = |name: &str| cluster.dir().join(name).display().to_string();
    let (before, _) =
        write_and_back_up(&cluster, &target, SECRETS, json!({"metadata": {"name": "kept"}}))
            .await?;
    std::fs::write(at("stolen"), snapshot(&["recovery-key", "--tls-dir", &own("m1/tls")], &[])?)?;
    snapshot(&["save", &at("backups/by-hand"), "--kubeconfig", &own("kubeconfig")], &[])?;
    let first =
        wait_for_answer(&cluster, 0, "/trireme/cluster", |_| true).await?["members"][0].take();
    let member = format!(
        "--member=1=m1,{},{}",
        first["peerAddress"].as_str().context("an address")?,
        cluster.api(0)
    );
    cluster.local(&["down"])?;

    let restore = |source: &str, key: &str, name: &str, flags: &[&str]| {
        let directories = ["--data-dir", &at(&format!("{name}-data")), "--keys-dir", &at(name)];
        snapshot(
            &[
                &["restore", &at(source), "--recovery-key", &at(key), &member],
                &directories[..],
                flags,
            ]
            .concat(),
            &[],
        )
    };
    restore("backups", "stolen", "new", &["--new-ca", "--cluster-id=new"])?;
    ensure!(!files(Path::new(&at("new"))).iter().any(|name| name.starts_with("ca.")));
    // A local cluster creates the CA that it lacks, as an installation does.
    for name in ["m1/data", "m1/tls", "pki"] {
        std::fs::remove_dir_all(own(name))?;
    }
    std::fs::remove_file(own("ca.crt"))?;
    std::fs::rename(at("new-data"), own("m1/data"))?;
    std::fs::rename(at("new"), own("pki"))?;
    cluster.local(&["up"])?;
    let begun = Instant::now();
    while !files(&target.join("continuous"))
        .iter()
        .any(|name| name.starts_with("new.") && name.ends_with(".backup"))
    {
        ensure!(begun.elapsed() < TIMEOUT, "the restored cluster makes no backup");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    cluster.local(&["down"])?;
    std::fs::copy(own("pki/secrets.key"), at("rotated"))?;

    // No way back to an earlier state brings the stolen CA back.
    let earlier = format!("--at={before}");
    for (name, source, flags) in
        [("a", "backups", &[][..]), ("b", "backups", &[&*earlier]), ("c", "backups/by-hand", &[])]
    {
        let refused =
            restore(source, "stolen", name, flags).expect_err("an outdated key").to_string();
        ensure!(refused.contains("wrong key"), "{refused}");
        restore(source, "rotated", name, flags)?;
        ensure!(
            std::fs::read(at(&format!("{name}/ca.key")))? == std::fs::read(own("pki/ca.key"))?,
            "{source} {flags:?}"
        );
    }
    Ok(())
}

const KEYS: (&str, &str) = ("trireme", "trireme-secret");
/// The ports are fixed, because the test has its own network namespace.
const S3_URL: &str = "http://127.0.0.1:9000";
const STORAGE: &str = "server -filer -dir=. -ip=127.0.0.1 -master.peers=none -master.port=9001 -volume.port=9002 -filer.port=9003 \
                       -master.volumeSizeLimitMB=1024 -volume.max=32 -volume.minFreeSpace=0 -filer.localSocket=filer.sock";
const GATEWAY: &str =
    "s3 -filer=127.0.0.1:9003 -ip.bind=127.0.0.1 -port=9000 -port.iceberg=0 -localSocket=s3.sock";

/// A process of SeaweedFS, an S3 server. It is killed when dropped.
struct SeaweedFs(Child);

impl SeaweedFs {
    fn start(directory: &Path, arguments: &str) -> Result<Self> {
        let mut command = Command::new("weed");
        command.arg("-logdir=.").args(arguments.split(' ')).current_dir(directory);
        command.envs([("AWS_ACCESS_KEY_ID", KEYS.0), ("AWS_SECRET_ACCESS_KEY", KEYS.1)]);
        Ok(Self(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?))
    }
}

impl Drop for SeaweedFs {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Creates the bucket once the server has started.
fn create_bucket() -> Result<()> {
    let mut curl = Command::new("curl");
    curl.args(
        "-sSf --noproxy * --retry 120 --retry-delay 1 --retry-all-errors --aws-sigv4 aws:amz:us-east-1:s3".split(' '),
    );
    curl.args([
        "--user",
        &format!("{}:{}", KEYS.0, KEYS.1),
        "-H",
        "x-amz-content-sha256: UNSIGNED-PAYLOAD",
    ]);
    let output = curl.args(["-X", "PUT", &format!("{S3_URL}/bucket")]).output()?;
    ensure!(
        output.status.success(),
        "creating the bucket: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_to_s3_upload_in_parts_and_resume_after_errors() -> Result<()> {
    if tests_skip::lacks(&["weed", "curl"]) || !tests_skip::is_in_namespace() {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let _storage = SeaweedFs::start(directory.path(), STORAGE)?;
    let gateway = SeaweedFs::start(directory.path(), GATEWAY)?;
    create_bucket()?;
    let keys = [
        ("AWS_ENDPOINT_URL", S3_URL),
        ("AWS_ACCESS_KEY_ID", KEYS.0),
        ("AWS_SECRET_ACCESS_KEY", KEYS.1),
    ];
    let schedule = [
        ("TRIREME_BACKUP_TO", "s3://bucket/night/ly"),
        ("TRIREME_BACKUP_EVERY", "1s"),
        ("TRIREME_BACKUP_KEEP", "2"),
    ];
    let cluster = Cluster::with_variables(1, 0, &[&keys[..], &schedule].concat())?;
    let small = wait_for_status(&cluster, |now| now["kept"] == 2).await?;
    ensure!(small["lastBytes"].as_u64() < Some(16 << 20), "{small}");

    // Larger than one part.
    let written = write(&cluster).await?;
    let filler = "0123456789abcdef".repeat(60_000);
    for number in 0..20 {
        let object =
            json!({"metadata": {"name": format!("filler-{number}")}, "data": {"a": filler}});
        cluster.client(0).await?.post(CONFIG_MAPS, &object).await?.success()?;
    }
    let large = wait_for_status(&cluster, |now| now["lastBytes"].as_u64() > Some(17 << 20)).await?;

    drop(gateway);
    let failing = wait_for_status(&cluster, |now| now["failing"] != "").await?;
    ensure!(failing["failing"].as_str().is_some_and(|why| why.contains("127.0.0.1")), "{failing}");
    let _gateway = SeaweedFs::start(directory.path(), GATEWAY)?;
    wait_for_status(&cluster, |now| {
        now["failing"] == "" && now["lastS"].as_u64() > large["lastS"].as_u64()
    })
    .await?;
    let key = directory.path().join("secrets.key");
    std::fs::copy(cluster.dir().join("pki/secrets.key"), &key)?;
    drop(cluster);

    let listed = snapshot(&["list", "s3://bucket/night/ly"], &keys)?;
    let newest = listed
        .lines()
        .last()
        .and_then(|line| line.split_whitespace().next())
        .context("a backup")?;
    let url = format!("s3://bucket/night/ly/{newest}");
    let summary: Value = serde_json::from_str(&snapshot(&["inspect", &url, "-o", "json"], &keys)?)?;
    ensure!(summary["bytes"].as_u64() > Some(17 << 20), "{summary}");
    let copy = directory.path().join("copy.backup").display().to_string();
    snapshot(&["fetch", &url, &copy], &keys)?;
    snapshot(&["inspect", &copy], &[])?;
    let again = restore(&url, &key, &keys).await?;
    ensure!(again["metadata"]["uid"] == written["metadata"]["uid"], "{again}");

    let wrong = [keys[0], keys[1], ("AWS_SECRET_ACCESS_KEY", "another")];
    let refused =
        snapshot(&["list", "s3://bucket/night/ly"], &wrong).expect_err("wrong keys").to_string();
    ensure!(refused.contains("SignatureDoesNotMatch"), "{refused}");
    let lost = snapshot(&["inspect", "s3://bucket/night/ly/none.backup"], &keys)
        .expect_err("no such backup")
        .to_string();
    ensure!(lost.contains("NoSuchKey"), "{lost}");
    Ok(())
}

/// Reads a path at a master until the answer is as expected.
pub(crate) async fn wait_for_answer(
    cluster: &Cluster,
    index: usize,
    path: &str,
    expected: impl Fn(&Value) -> bool,
) -> Result<Value> {
    let begun = Instant::now();
    loop {
        match async { cluster.client(index).await?.get(path).await?.success() }.await {
            Ok(answer) if expected(&answer) => return Ok(answer),
            last => ensure!(begun.elapsed() < TIMEOUT, "{path} at m{}: {last:?}", index + 1),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_returns_to_a_replaced_cluster_only_after_a_reset() -> Result<()> {
    const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/node-1";
    let cluster = Cluster::up(3, 1)?;
    let at = |name: &str| cluster.dir().join(name).display().to_string();
    let read = async |index, path| wait_for_answer(&cluster, index, path, |_| true).await;
    let hears = async |index, relation: &str, source: &str| {
        let news = json!([{"relation": relation, "source": source}]);
        wait_for_answer(&cluster, index, "/trireme/standing", |report| {
            report["otherClusters"] == news
        })
        .await
    };
    let old = read(0, "/trireme/lineage").await?;
    read(0, LEASE).await?;
    snapshot(&["save", &at("backup"), "--kubeconfig", &at("kubeconfig")], &[])?;

    // m1 is restored in place, and gets the node.
    let first = read(0, "/trireme/cluster").await?["members"][0].take();
    let member =
        format!("1=m1,{},{}", first["peerAddress"].as_str().context("an address")?, cluster.api(0));
    for name in ["m1", "m2", "m3"] {
        cluster.local(&["stop", name])?;
    }
    std::fs::remove_dir_all(at("m1/data"))?;
    let flags = [
        "--data-dir",
        &at("m1/data"),
        "--member",
        &member,
        "--secrets-key",
        &at("pki/secrets.key"),
    ];
    snapshot(&[&["restore", &at("backup"), "--cluster-id=restored"][..], &flags].concat(), &[])?;
    cluster.start("m1")?;
    ensure!(read(0, "/trireme/lineage").await?["ancestors"] == json!([old["id"]]));
    let restored = read(0, LEASE).await?;
    wait_for_answer(&cluster, 0, LEASE, |lease| lease["spec"] != restored["spec"]).await?;

    // The old masters return. Both clusters hear of each other, and go on serving.
    std::thread::scope(|scope| {
        let second = scope.spawn(|| cluster.start("m2"));
        cluster.start("m3").and(second.join().expect("no panic"))
    })?;
    wait_for_answer(&cluster, 0, "/trireme/standing", |report| {
        report["otherClusters"][0]["relation"] == "ancestor"
    })
    .await?;
    let left = read(1, LEASE).await?;

    // The node refuses them, even after its own restart, and with its cluster down.
    cluster.local(&["stop", "nodes"])?;
    cluster.local(&["stop", "m1"])?;
    cluster.start("nodes")?;
    hears(1, "successor", "system:node:node-1").await?;
    hears(2, "successor", "system:node:node-1").await?;
    cluster.local(&["stop", "nodes"])?;
    ensure!(
        read(1, LEASE).await?["spec"] == left["spec"],
        "the node has reported to the replaced cluster"
    );

    let reset =
        ["agent", "--simulated", "--node=node-1", "--tls-dir", &at("nodes/tls"), "--reset-lineage"];
    ensure!(Command::new(binary()).args(reset).output()?.status.success());
    cluster.start("nodes")?;
    wait_for_answer(&cluster, 1, LEASE, |lease| lease["spec"] != left["spec"]).await.map(drop)
}
