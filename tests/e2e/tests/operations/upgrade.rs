//! Rolling upgrade and downgrade under load, without a failed request.
//!
//! From the previous release to the binary under test, back, and up again.

use std::error::Error as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use http::StatusCode;
use serde_json::{Value, json};
use tests_e2e::build::{Build, PREVIOUS_LEVEL};
use tests_e2e::client::NeverSent;
use tests_e2e::cluster::Cluster;
use tests_e2e::{Client, Reply};

use crate::transactions::{
    connect, connect_when_ready, create, put, transact, transaction, with_id,
};

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const WRITERS: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(30);
/// This build's `raft_state::FEATURE_LEVEL`.
const LEVEL: u64 = 13;

/// A client that reconnects after GOAWAY, as HTTP clients do, and retries requests that the old
/// connection did not accept, or may not have accepted.
struct RetryingClient {
    cluster: Arc<Cluster>,
    connection: Option<Client>,
}

impl RetryingClient {
    /// Creates an object with a unique name.
    async fn post(&mut self, object: &Value) -> Result<Reply> {
        let mut maybe_accepted = false;
        loop {
            let client = match self.connection.take().filter(|client| !client.is_closed()) {
                Some(client) => client,
                None => Client::connect(self.cluster.front(), self.cluster.credentials()).await?,
            };
            match client.post(CONFIG_MAPS, object).await {
                Ok(mut reply) => {
                    if maybe_accepted && reply.status == StatusCode::CONFLICT {
                        reply.status = StatusCode::CREATED;
                    }
                    self.connection = Some(client);
                    return Ok(reply);
                }
                Err(error) if error.is::<NeverSent>() => {}
                Err(error) => match error.downcast_ref::<hyper::Error>() {
                    // It was never sent: cancelled, or the connection was closed when its turn
                    // came.
                    Some(error) if error.is_canceled() || error.is_closed() => {}
                    Some(error) if met_go_away(error) => maybe_accepted = true,
                    _ => return Err(error),
                },
            }
        }
    }
}

/// Whether the server's GOAWAY (RFC 9113, section 6.8) arrived while a request was being sent. The
/// server answers streams that it accepted before; but when the frame is read on another thread,
/// between the opening of the stream and hyper's next poll of the connection, hyper fails the
/// request, and it is unknown whether it was sent.
fn met_go_away(error: &hyper::Error) -> bool {
    error.source().and_then(|source| source.downcast_ref::<h2::Error>()).is_some_and(|error| {
        error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
    })
}

/// Clients that create objects without a pause.
struct Load {
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
    writers: Vec<tokio::task::JoinHandle<(u64, Vec<String>)>>,
}

impl Load {
    fn start(cluster: &Arc<Cluster>) -> Self {
        let (stop, written) = (Arc::new(AtomicBool::new(false)), Arc::<AtomicU64>::default());
        let writer = |number: usize| {
            let (stop, written) = (stop.clone(), written.clone());
            let client = RetryingClient { cluster: cluster.clone(), connection: None };
            tokio::spawn(write(number, client, stop, written))
        };
        let writers = (0..WRITERS).map(writer).collect();
        Self { stop, written, writers }
    }

    /// Waits until so many more are written.
    async fn wait_for_writes(&self, count: u64) -> Result<()> {
        let (from, begun) = (self.written.load(Ordering::Relaxed), Instant::now());
        while self.written.load(Ordering::Relaxed) < from + count {
            ensure!(begun.elapsed() < TIMEOUT, "writes have stopped");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Stops the clients; how many objects each created. A failed request is an error.
    async fn end(self) -> Result<Vec<u64>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut counts = Vec::new();
        for writer in self.writers {
            let (count, failures) = writer.await?;
            ensure!(
                failures.is_empty(),
                "{} of {} requests failed: {}",
                failures.len(),
                count,
                failures.join("\n")
            );
            counts.push(count);
        }
        Ok(counts)
    }
}

async fn write(
    number: usize,
    mut client: RetryingClient,
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
) -> (u64, Vec<String>) {
    let mut failures = Vec::new();
    let mut count = 0;
    // Large enough that the leader compresses its log entry.
    let text = "all work and no play ".repeat(100);
    while !stop.load(Ordering::Relaxed) {
        let object =
            json!({"metadata": {"name": format!("w{number}-{count}")}, "data": {"text": text}});
        match client.post(&object).await {
            Ok(reply) if reply.status.is_success() => drop(written.fetch_add(1, Ordering::Relaxed)),
            Ok(reply) => {
                failures.push(format!("{}: {}", reply.status, String::from_utf8_lossy(&reply.body)))
            }
            Err(error) => failures.push(format!("{error:#}")),
        }
        count += 1;
    }
    (count, failures)
}

/// Waits until the leader reports this level of the cluster.
async fn wait_for_level(cluster: &Cluster, expected: u64) -> Result<()> {
    let begun = Instant::now();
    let mut status = Value::Null;
    while begun.elapsed() < TIMEOUT {
        status = cluster.standing(cluster.leader().await?).await?;
        if status["clusterLevel"] == expected {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    bail!("the cluster does not come to level {expected}: {status}")
}

/// Waits until all masters keep history from one revision on, and returns it.
async fn wait_for_history(cluster: &Cluster) -> Result<u64> {
    let begun = Instant::now();
    loop {
        let mut floors = Vec::new();
        for index in 0..cluster.masters() {
            let page =
                cluster.client(index).await?.get("/trireme/v1/history?limit=1").await?.json()?;
            floors
                .push(page["oldestRevision"].as_str().and_then(|floor| floor.parse::<u64>().ok()));
        }
        if let Some(floor) = floors[0]
            && floors.iter().all(|other| *other == Some(floor))
        {
            return Ok(floor);
        }
        ensure!(begun.elapsed() < TIMEOUT, "the history begins at {floors:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The store's current revision.
async fn revision(cluster: &Cluster) -> Result<u64> {
    let list = cluster.client(0).await?.get(&format!("{CONFIG_MAPS}?limit=1")).await?.success()?;
    Ok(list["metadata"]["resourceVersion"].as_str().context("a resourceVersion")?.parse()?)
}

/// The objects of the load at a past revision. None is ever deleted, so they are those created up
/// to then.
async fn check_past(cluster: &Cluster, revision: u64) -> Result<()> {
    let mut expected = cluster.client(0).await?.get(CONFIG_MAPS).await?.success()?["items"].take();
    let written_at =
        |item: &Value| item["metadata"]["resourceVersion"].as_str()?.parse::<u64>().ok();
    expected.as_array_mut().context("items")?.retain(|item| written_at(item) <= Some(revision));
    for index in 0..cluster.masters() {
        let past = cluster
            .client(index)
            .await?
            .get(&format!("/trireme/at/{revision}{CONFIG_MAPS}"))
            .await?
            .success()?;
        ensure!(
            past["items"] == expected,
            "master {index} has another list at revision {revision}"
        );
    }
    Ok(())
}

/// Creates an object with a new request id through each master. Then retries these and all earlier
/// creates through each.
async fn check_request_ids(cluster: &Cluster, created: &mut Vec<Value>) -> Result<()> {
    let object = json!({"metadata": {"generateName": "once-"}});
    let create = async |master, id: usize| {
        let client = cluster.client(master).await?.with_request_id(&format!("create-{id}"));
        client.post(CONFIG_MAPS, &object).await?.success()
    };
    for master in 0..cluster.masters() {
        created.push(create(master, created.len()).await?);
    }
    for master in 0..cluster.masters() {
        for (id, first) in created.iter().enumerate() {
            ensure!(
                create(master, id).await? == *first,
                "master {master} has another response for id {id}"
            );
        }
    }
    Ok(())
}

/// Issues a token through each master. Then checks that each accepts these and all earlier ones.
async fn check_tokens(cluster: &Cluster, tokens: &mut Vec<Value>) -> Result<()> {
    const ISSUE: &str = "/api/v1/namespaces/default/serviceaccounts/default/token";
    const REVIEW: &str = "/apis/authentication.k8s.io/v1/tokenreviews";
    for master in 0..cluster.masters() {
        let issued = cluster.client(master).await?.post(ISSUE, &json!({"spec": {}})).await?;
        tokens.push(issued.success()?["status"]["token"].take());
    }
    for master in 0..cluster.masters() {
        let client = cluster.client(master).await?;
        for token in tokens.iter() {
            let review =
                client.post(REVIEW, &json!({"spec": {"token": token}})).await?.success()?;
            ensure!(review["status"]["authenticated"] == true, "master {master}: {review}");
        }
    }
    Ok(())
}

/// A cluster under load, and what its clients have got so far.
struct Rollout {
    cluster: Arc<Cluster>,
    load: Load,
    created_with_ids: Vec<Value>,
    tokens: Vec<Value>,
}

impl Rollout {
    /// Restarts a master with another build, and checks the cluster at the level that follows.
    async fn replace(&mut self, name: &str, build: &Build, level: u64) -> Result<()> {
        self.cluster.local(&["stop", name])?;
        self.cluster.local_by(&build.binary, &build.variables, &["start", name])?;
        self.check(level).await.with_context(|| format!("after {name} became {build:?}"))
    }

    async fn check(&mut self, level: u64) -> Result<()> {
        self.load.wait_for_writes(50).await?;
        wait_for_level(&self.cluster, level).await?;
        check_request_ids(&self.cluster, &mut self.created_with_ids).await?;
        check_tokens(&self.cluster, &mut self.tokens).await
    }

    async fn upgrade(&mut self) -> Result<()> {
        for (name, level) in [("m1", PREVIOUS_LEVEL), ("m2", PREVIOUS_LEVEL), ("m3", LEVEL)] {
            self.replace(name, &Build::current(), level).await?;
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_and_downgrade_fail_no_request() -> Result<()> {
    let Some(previous) = Build::previous_release() else { return Ok(()) };
    let cluster = Arc::new(Cluster::started_by(&previous.binary, 3, 0, &[])?);
    let load = Load::start(&cluster);
    load.wait_for_writes(100).await?;
    let mut rollout = Rollout {
        cluster: cluster.clone(),
        load,
        created_with_ids: Vec::new(),
        tokens: Vec::new(),
    };
    rollout.check(PREVIOUS_LEVEL).await?;
    let history_begins = wait_for_history(&cluster).await?;
    let before_upgrade = revision(&cluster).await?;

    rollout.upgrade().await?;
    cluster.local(&["renew"])?;
    rollout.load.wait_for_writes(50).await?;
    let before_transaction = revision(&cluster).await?;
    let writes = || with_id("once", transaction([create("t1", 1), create("t2", 1), put("/t")]));
    let transacted = transact(&connect_when_ready(&cluster, 0).await?, writes()).await?;
    let before_downgrade = revision(&cluster).await?;

    // The cluster's level goes down first, so that no newer formats are written. The master that
    // holds it down is replaced last.
    rollout.replace("m3", &Build::at_previous_level(), PREVIOUS_LEVEL).await?;
    let refusal = transact(&connect(&cluster, 2).await?, transaction([put("/t")])).await;
    ensure!(refusal.is_err_and(|refusal| refusal.message().contains("need feature level 13")));
    for name in ["m1", "m2", "m3"] {
        rollout.replace(name, &previous, PREVIOUS_LEVEL).await?;
    }
    // The release before reads the versions of a transaction from disk like any others.
    let watch = format!(
        "{CONFIG_MAPS}?watch&resourceVersion={before_transaction}&timeoutSeconds=2&labelSelector=app=a"
    );
    let events = cluster.client(0).await?.get(&watch).await?.body;
    ensure!(String::from_utf8_lossy(&events).matches("ADDED").count() == 2, "{events:?}");
    // A master that is rebuilt gets none of the newer entries.
    cluster.local(&["stop", "m2"])?;
    std::fs::remove_dir_all(cluster.dir().join("m2/data"))?;
    rollout.replace("m2", &previous, PREVIOUS_LEVEL).await?;
    let while_downgraded = revision(&cluster).await?;

    rollout.upgrade().await?;
    let counts = rollout.load.end().await?;
    ensure!(transact(&connect_when_ready(&cluster, 1).await?, writes()).await? == transacted);
    let begins = wait_for_history(&cluster).await?;
    ensure!(begins == history_begins, "the history began at {history_begins}, now at {begins}");
    for revision in [before_upgrade, before_downgrade, while_downgraded] {
        check_past(&cluster, revision).await?;
    }
    let listed = cluster.client(0).await?.get(CONFIG_MAPS).await?.success()?;
    let found = listed["items"].as_array().context("items")?;
    let ours = found
        .iter()
        .filter(|item| item["metadata"]["name"].as_str().is_some_and(|name| name.starts_with('w')));
    ensure!(ours.count() as u64 == counts.iter().sum::<u64>(), "what was acknowledged is there");
    Ok(())
}
