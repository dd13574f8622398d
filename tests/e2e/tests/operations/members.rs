//! Masters that are added, removed, killed or lose their data, under load, with the commands that
//! administrators use.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests_e2e::{Client, Cluster};

const PATH: &str = "/api/v1/namespaces/default/configmaps";

/// A client of the load balancer that creates one object after the other until it is stopped.
struct Load {
    stop: Arc<AtomicBool>,
    writer: tokio::task::JoinHandle<Written>,
}

#[derive(Default)]
struct Written {
    names: Vec<String>,
    failures: Vec<String>,
    /// Requests whose connection closed after they were sent.
    interrupted: usize,
    longest: Duration,
}

impl Load {
    fn start(cluster: &Arc<Cluster>, tag: &'static str) -> Self {
        let (stop, cluster) = (Arc::new(AtomicBool::new(false)), cluster.clone());
        let stopped = stop.clone();
        let writer = tokio::spawn(async move {
            let mut written = Written::default();
            let mut client = None;
            while !stopped.load(Ordering::Relaxed) {
                let name = format!("{tag}-{}", written.names.len());
                let begun = Instant::now();
                write(&cluster, &mut client, &name, &mut written).await;
                written.longest = written.longest.max(begun.elapsed());
                written.names.push(name);
            }
            written
        });
        Self { stop, writer }
    }

    async fn end(self) -> Written {
        self.stop.store(true, Ordering::Relaxed);
        self.writer.await.expect("a writer")
    }
}

/// Writes one object, over a new connection when the old one ended, as every HTTP client does.
async fn write(cluster: &Cluster, client: &mut Option<Client>, name: &str, written: &mut Written) {
    let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}});
    let mut sent = false;
    for _ in 0..200 {
        let connected = match client.take() {
            Some(connected) => Some(connected),
            None => Client::connect(cluster.front(), cluster.credentials()).await.ok(),
        };
        let Some(connected) = connected else {
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        };
        match connected.post(PATH, &object).await {
            Ok(reply) if reply.status.is_success() => {
                *client = Some(connected);
                return;
            }
            Ok(reply) if sent && reply.status.as_u16() == 409 => {
                written.interrupted += 1;
                *client = Some(connected);
                return;
            }
            Ok(reply) => {
                written.failures.push(format!(
                    "{name}: {} {}",
                    reply.status,
                    String::from_utf8_lossy(&reply.body)
                ));
                return;
            }
            Err(_) => sent = true,
        }
    }
    written.failures.push(format!("{name}: no master answers"));
}

fn status(cluster: &Cluster) -> Value {
    let printed = cluster.ctl(&["status", "-o", "json"]).expect("a status");
    serde_json::from_str(&printed).expect("JSON")
}

fn roles(status: &Value, role: &str) -> usize {
    let members = status["members"].as_array().expect("members");
    members.iter().filter(|m| m["voter"] == (role == "voter")).count()
}

/// Waits until the cluster has so many voters and learners. A joint configuration has them too, but
/// still needs the old voters.
#[track_caller]
fn wait_for_members(cluster: &Cluster, voters: usize, learners: usize) {
    let begun = Instant::now();
    loop {
        let now = status(cluster);
        if (roles(&now, "voter"), roles(&now, "learner")) == (voters, learners)
            && now["changing"] == false
        {
            return;
        }
        assert!(
            begun.elapsed() < Duration::from_secs(30),
            "{voters} voters, {learners} learners: {now:#}"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}

async fn assert_has(cluster: &Cluster, master: usize, names: &[String]) {
    let client = cluster.client(master).await.expect("a connection");
    let list = client.get(PATH).await.expect("an answer").success().expect("a list");
    let items = list["items"].as_array().expect("items");
    let held: std::collections::BTreeSet<&str> =
        items.iter().filter_map(|i| i["metadata"]["name"].as_str()).collect();
    let lost: Vec<&String> = names.iter().filter(|name| !held.contains(name.as_str())).collect();
    assert!(lost.is_empty(), "lost: {lost:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_grows_to_five_and_shrinks_to_one_under_load() {
    let cluster = Arc::new(Cluster::up(1, 0).expect("a cluster"));
    let loads: Vec<Load> = ["a", "b", "c"].map(|tag| Load::start(&cluster, tag)).into();
    let begun = Instant::now();
    cluster.local(&["up", "--masters=3"]).expect("three masters");
    wait_for_members(&cluster, 3, 0);
    cluster.local(&["add"]).expect("a fourth");
    let four = cluster.ctl(&["status"]).expect("a status");
    assert!(four.contains("learner"), "a fourth waits for a fifth:\n{four}");
    cluster.local(&["add"]).expect("a fifth");
    wait_for_members(&cluster, 5, 0);
    let grown = begun.elapsed();
    for name in ["m5", "m4", "m3", "m2"] {
        cluster.local(&["remove", name]).expect("a removal");
    }
    wait_for_members(&cluster, 1, 0);
    eprintln!("grown to five within {grown:?}, shrunk to one after {:?}", begun.elapsed());
    for load in loads {
        let written = load.end().await;
        eprintln!(
            "{} writes, {} closed connections, the longest took {:?}",
            written.names.len(),
            written.interrupted,
            written.longest
        );
        assert!(written.failures.is_empty(), "{:?}", written.failures);
        assert!(written.names.len() > 20, "{}", written.names.len());
        assert_has(&cluster, 0, &written.names).await;
    }
    let refused = cluster.ctl(&["remove", "m1", "--yes"]).expect_err("the last one").to_string();
    assert!(refused.contains("add another master first"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_recovers_from_lost_disks_and_from_one_disk() {
    let cluster = Arc::new(Cluster::up(3, 0).expect("a cluster"));
    let load = Load::start(&cluster, "before");
    // A dead master is replaced by one command.
    cluster.kill("m2").expect("a kill");
    cluster.local(&["replace", "m2"]).expect("a replacement");
    wait_for_members(&cluster, 3, 0);
    assert_eq!(cluster.standing(1).await.expect("m2")["id"], 4, "m2 has a new member id");
    // A master with an emptied data directory rejoins by itself.
    cluster.kill("m3").expect("a kill");
    std::fs::remove_dir_all(cluster.dir().join("m3/data")).expect("an emptied directory");
    cluster.start("m3").expect("it serves");
    wait_for_members(&cluster, 3, 0);
    assert_eq!(cluster.standing(2).await.expect("m3")["id"], 5, "m3 has a new member id");
    let written = load.end().await;
    assert!(written.failures.is_empty(), "{:?}", written.failures);
    for master in 0..3 {
        assert_has(&cluster, master, &written.names).await;
    }
    // All are killed, and one disk is left.
    let before = cluster.standing(0).await.expect("m1")["revision"].as_u64().expect("a revision");
    for name in ["m1", "m2", "m3"] {
        cluster.kill(name).expect("a kill");
    }
    cluster.local(&["recover", "m1", "--yes"]).expect("a recovery");
    let after = cluster.standing(0).await.expect("m1");
    assert!(after["revision"].as_u64().expect("a revision") >= before + 1_000_000_000, "{after}");
    assert_has(&cluster, 0, &written.names).await;
    let stale = cluster
        .client(0)
        .await
        .expect("m1")
        .get(&format!("{PATH}?watch=1&resourceVersion={before}"))
        .await;
    let stale = stale.expect("an answer");
    assert!(
        String::from_utf8_lossy(&stale.body).contains("410"),
        "{:?}",
        String::from_utf8_lossy(&stale.body)
    );
    let load = Load::start(&cluster, "after");
    cluster.local(&["up", "--masters=3"]).expect("it grows again");
    wait_for_members(&cluster, 3, 0);
    let again = load.end().await;
    assert!(again.failures.is_empty(), "{:?}", again.failures);
    // Names are not reused: the others are m4 and m5.
    for master in [0, 3, 4] {
        assert_has(&cluster, master, &written.names).await;
        assert_has(&cluster, master, &again.names).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_first_master_waits_for_its_cluster() {
    // As after `trireme install`: m1 has only itself in --member.
    let cluster = Cluster::up(1, 0).expect("a cluster");
    let object = json!({"metadata": {"name": "before"}});
    cluster
        .client(0)
        .await
        .expect("m1")
        .post(PATH, &object)
        .await
        .expect("an answer")
        .success()
        .expect("created");
    cluster.local(&["up", "--masters=3"]).expect("it grows");
    wait_for_members(&cluster, 3, 0);
    cluster.local(&["down"]).expect("a stop");
    std::fs::remove_dir_all(cluster.dir().join("m1/data")).expect("an emptied directory");
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.start("m1").expect("m1 serves"));
        let begun = Instant::now();
        while !std::fs::read_to_string(cluster.dir().join("m1/log"))
            .is_ok_and(|log| log.contains("waits to rejoin"))
        {
            assert!(begun.elapsed() < Duration::from_secs(20), "m1 does not wait");
            std::thread::sleep(Duration::from_millis(20));
        }
        scope.spawn(|| cluster.start("m2").expect("m2 serves"));
        cluster.start("m3").expect("m3 serves");
    });
    cluster.start("front").expect("the front door");
    wait_for_members(&cluster, 3, 0);
    assert_eq!(cluster.standing(0).await.expect("m1")["id"], 4, "m1 has a new member id");
    assert_has(&cluster, 0, &["before".to_owned()]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_store_restarts_and_clears_by_deletion() -> anyhow::Result<()> {
    const NAMESPACE: &str = "/api/v1/namespaces/filler";
    let cluster = Cluster::with_variables(1, 1, &[("TRIREME_MEMORY_BUDGET", "2Mi")])?;
    let client = cluster.client(0).await?;
    client.post("/api/v1/namespaces", &json!({"metadata": {"name": "filler"}})).await?.success()?;
    let pod = json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "nginx"}]}});
    let begun = Instant::now();
    let create_eventually = async |client: &Client, path: &str, object: &Value| {
        while let Err(error) = client.post(path, object).await?.success() {
            anyhow::ensure!(begun.elapsed() < Duration::from_secs(60), error);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    };
    create_eventually(&client, &format!("{NAMESPACE}/pods"), &pod).await?;
    let large =
        json!({"metadata": {"generateName": "large"}, "data": {"text": "x".repeat(800_000)}});
    for _ in 0..3 {
        client.post(&format!("{NAMESPACE}/configmaps"), &large).await?.success()?;
    }
    cluster.kill("m1")?;
    cluster.start("m1")?;
    let client = cluster.client(0).await?;
    let refused = client.post(PATH, &large).await?.json()?;
    assert_eq!(refused["code"], 507);
    assert!(refused["message"].to_string().contains("memory budget is 2.0 MiB"), "{refused}");
    let metrics = String::from_utf8(client.get("/metrics").await?.body.to_vec())?;
    assert!(
        metrics.contains(
            r#"trireme_store_resource_bytes{resource="configmaps",namespace="filler"} 24"#
        )
    );
    client.delete(NAMESPACE).await?.success()?;
    create_eventually(&client, PATH, &large).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_store_accepts_remedies_only_from_administrators() -> anyhow::Result<()> {
    const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
    const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";
    let cluster = Cluster::with_variables(1, 0, &[("TRIREME_MEMORY_BUDGET", "4Mi")])?;
    let client = cluster.client(0).await?;
    let large =
        json!({"metadata": {"generateName": "large"}, "data": {"text": "x".repeat(100_000)}});
    client.post(PATH, &json!({"metadata": {"name": "settings"}})).await?.success()?;
    for _ in 0..45 {
        client.post(PATH, &large).await?;
    }
    assert_eq!(client.post(PATH, &large).await?.status, 507);

    for (user, bindings, expected) in [
        ("tenant", "namespaces/default/rolebindings", [507, 507]),
        ("operator", "clusterrolebindings", [200, 201]),
    ] {
        let role = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"});
        let binding = json!({"metadata": {"name": user}, "roleRef": role, "subjects": [{"kind": "User", "name": user}]});
        client.post(&format!("{RBAC}/{bindings}"), &binding).await?.success()?;
        let client = cluster.client(0).await?.impersonating(Some(user));
        let patched = client
            .merge(&format!("{PATH}/settings"), &json!({"data": {"a": "x".repeat(500)}}))
            .await?;
        let quota =
            json!({"metadata": {"name": "q"}, "spec": {"hard": {"count/configmaps": "10"}}});
        assert_eq!([patched.status, client.post(QUOTAS, &quota).await?.status], expected, "{user}");
    }
    Ok(())
}
