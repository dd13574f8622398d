//! Clients that retry a request after `Retry-After`, as client-go does: no object is created twice.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::FutureExt;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use rustix::process::Signal;
use serde_json::{Value, json};
use tests_e2e::build::PREVIOUS_LEVEL;
use tests_e2e::{Client, Cluster};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::backups::wait_for_answer;

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
/// client-go's limit.
const RETRIES_MAX: usize = 10;
const TIMEOUT: Duration = Duration::from_secs(60);

/// The last answer of a client's request.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FinalAnswer {
    Created,
    /// An error without `Retry-After`: the client does not retry.
    Refused(u16),
    /// No answer: client-go retries only reads.
    None,
}

/// Creates an object with a generated name at one master, and retries at any that serves when the
/// answer asks for it.
async fn create(cluster: &Cluster, first: Client, number: usize) -> Result<FinalAnswer> {
    let object =
        json!({"metadata": {"generateName": "once-", "labels": {"number": number.to_string()}}});
    let mut client = first;
    for _ in 0..=RETRIES_MAX {
        let answer = client
            .open(Method::POST, CONFIG_MAPS, "application/json", object.to_string().into())
            .await;
        let Ok(answer) = answer else { return Ok(FinalAnswer::None) };
        let (status, after) =
            (answer.status(), answer.headers().get(http::header::RETRY_AFTER).cloned());
        let Ok(_) = answer.into_body().collect().await else { return Ok(FinalAnswer::None) };
        if status == StatusCode::CREATED {
            return Ok(FinalAnswer::Created);
        }
        let may_retry = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        let Some(after) = after.filter(|_| may_retry) else {
            return Ok(FinalAnswer::Refused(status.as_u16()));
        };
        tokio::time::sleep(Duration::from_secs(after.to_str()?.parse()?)).await;
        client = connect_to_ready(cluster).await?;
    }
    Ok(FinalAnswer::Refused(0))
}

/// A connection to a ready master, once there is one.
async fn connect_to_ready(cluster: &Cluster) -> Result<Client> {
    let begun = Instant::now();
    loop {
        for index in 0..cluster.masters() {
            if let Ok(client) = cluster.client(index).await
                && client.get("/readyz").await.is_ok_and(|reply| reply.status.is_success())
            {
                return Ok(client);
            }
        }
        ensure!(begun.elapsed() < TIMEOUT, "no master serves");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_without_quorum_duplicates_no_create() -> Result<()> {
    const EACH: usize = 10;
    let cluster = std::sync::Arc::new(Cluster::up(3, 0)?);
    let leader = cluster.leader().await?;
    let name = |index: usize| format!("m{}", index + 1);
    let client = cluster.client(leader).await?;
    // Stopped processes keep their sockets open, and do not answer.
    let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    for other in &others {
        cluster.signal(&name(*other), Signal::STOP)?;
    }
    let mut clients = JoinSet::new();
    let mut send = |numbers: std::ops::Range<usize>| {
        for number in numbers {
            let (cluster, client) = (cluster.clone(), client.clone());
            let mut request = Box::pin(async move {
                let end = create(&cluster, client, number).await?;
                anyhow::Ok((number, end))
            });
            // The first poll hands it to the connection. A task might begin only after the master
            // is told to stop.
            match request.as_mut().now_or_never() {
                Some(end) => clients.spawn(std::future::ready(end)),
                None => clients.spawn(request),
            };
        }
    };
    // Some are in the leader's log before it notices, some are not.
    send(0..EACH);
    let begun = Instant::now();
    while cluster.standing(leader).await?["leads"] == true {
        ensure!(begun.elapsed() < TIMEOUT, "it leads without a quorum");
    }
    send(EACH..2 * EACH);
    for other in &others {
        cluster.kill(&name(*other))?;
    }
    // The connection answers in order of arrival: after this, the requests before it have begun. A
    // master without a quorum closes the connection once it has refused them.
    while client.get("/readyz").await.is_ok_and(|reply| reply.status.is_success()) {
        ensure!(begun.elapsed() < TIMEOUT, "ready without a quorum");
    }
    cluster.signal(&name(leader), Signal::TERM)?;
    let stat = format!("/proc/{}/stat", cluster.pid(&name(leader))?);
    while std::fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z ")) {
        ensure!(begun.elapsed() < TIMEOUT, "it does not stop");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // Together: none of them serves alone.
    cluster.local(&["up", "--masters=3", "--nodes=0"])?;
    let mut ends = BTreeMap::new();
    while let Some(end) = clients.join_next().await {
        let (number, end) = end??;
        ends.insert(number, end);
    }
    let found = connect_to_ready(&cluster).await?.get(CONFIG_MAPS).await?.success()?;
    let mut count = BTreeMap::<usize, usize>::new();
    for object in found["items"].as_array().context("a list")? {
        if let Some(number) = object["metadata"]["labels"]["number"].as_str() {
            *count.entry(number.parse()?).or_default() += 1;
        }
    }
    let created = |number: &usize| count.get(number).copied().unwrap_or_default();
    for (number, end) in &ends {
        let right = match end {
            FinalAnswer::Created => created(number) == 1,
            FinalAnswer::Refused(504) | FinalAnswer::None => created(number) <= 1,
            FinalAnswer::Refused(_) => false,
        };
        ensure!(
            right,
            "{number} ended as {end:?} and is there {} times: {ends:?}, {count:?}",
            created(number)
        );
    }
    // Requests that never reached the log are retried and succeed.
    let again = ends
        .iter()
        .filter(|(number, end)| **number >= EACH && **end == FinalAnswer::Created)
        .count();
    ensure!(again == EACH, "{ends:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn master_without_quorum_ends_watches_and_answers_503() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let client = cluster.client(0).await?;
    let list = client.get(CONFIG_MAPS).await?.success()?;
    let version = list["metadata"]["resourceVersion"].as_str().context("a version")?;
    let paths = [CONFIG_MAPS, "/network/pods"]
        .map(|path| format!("{path}?watch=true&resourceVersion={version}"));
    let watches = [client.watch(&paths[0]).await?, client.watch(&paths[1]).await?];
    cluster.kill("m2")?;
    cluster.kill("m3")?;
    for (mut watch, path) in watches.into_iter().zip(paths) {
        while tokio::time::timeout(TIMEOUT, watch.next())
            .await
            .context("the watch stays open")??
            .is_some()
        {}
        assert_eq!(cluster.client(0).await?.get(&path).await?.status, 503, "{path}");
    }
    assert_eq!(cluster.client(0).await?.get(CONFIG_MAPS).await?.status, 503);
    assert_eq!(
        cluster
            .client(0)
            .await?
            .post(CONFIG_MAPS, &json!({"metadata": {"name": "a"}}))
            .await?
            .status,
        503
    );
    cluster.client(0).await?.get(&format!("{CONFIG_MAPS}?resourceVersion=0")).await?.ok()
}

/// Makes the cluster forget all request ids. A record has its object's key, so few long ones do.
async fn fill_request_table(client: &Client) -> Result<()> {
    const TABLE_BYTES: usize = 32 << 20;
    const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
    let name = "x".repeat(500_000);
    for number in 0..TABLE_BYTES / name.len() + 2 {
        let role = json!({"metadata": {"name": format!("{name}{number}")}});
        client.clone().with_request_id(&number.to_string()).post(ROLES, &role).await?.ok()?;
    }
    Ok(())
}

/// The status code of the next response of HTTP/1.1.
async fn next_status(stream: impl AsyncBufRead + Unpin) -> Result<String> {
    let mut lines = stream.lines();
    loop {
        let line = lines.next_line().await?.context("the connection is closed")?;
        if let Some(status) = line.strip_prefix("HTTP/1.1 ") {
            return Ok(status[..3].to_owned());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_that_wakes_applies_no_attempt_with_a_forgotten_id() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let leader = cluster.leader().await?;
    let paused = (leader + 1) % 3;
    let at_level = |status: &Value| status["clusterLevel"].as_u64() > Some(PREVIOUS_LEVEL);
    wait_for_answer(&cluster, paused, "/trireme/standing", at_level).await?;
    let object = json!({"metadata": {"generateName": "once-", "labels": {"once": "yes"}}});
    let count = async || -> Result<usize> {
        let path = format!("{CONFIG_MAPS}?labelSelector=once");
        let found = cluster.client(leader).await?.get(&path).await?.success()?;
        Ok(found["items"].as_array().context("a list")?.len())
    };

    // The body is held back, so that the attempt is the last thing that the master does on waking.
    let socket = TcpStream::connect(cluster.api(paused)).await?;
    let mut first = BufReader::new(cluster.credentials().secure(socket).await?);
    let body = object.to_string();
    let head = format!(
        "POST {CONFIG_MAPS} HTTP/1.1\r\nhost: trireme\r\ncontent-type: application/json\r\n\
         idempotency-key: once\r\nexpect: 100-continue\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    first.write_all(head.as_bytes()).await?;
    assert_eq!(next_status(&mut first).await?, "100");

    cluster.signal(&format!("m{}", paused + 1), Signal::STOP)?;
    let client = cluster.client(leader).await?;
    let second = client.clone().with_request_id("once");
    second.post(CONFIG_MAPS, &object).await?.ok()?;
    fill_request_table(&client).await?;
    cluster.signal(&format!("m{}", paused + 1), Signal::CONT)?;
    wait_for_answer(&cluster, paused, CONFIG_MAPS, |_| true).await?;

    // On a very slow machine, the master has given up on the body and closed the connection.
    let answer = async {
        first.write_all(body.as_bytes()).await?;
        next_status(&mut first).await
    };
    let answer = answer.await;
    assert!(!answer.as_ref().is_ok_and(|status| status.starts_with('2')), "{answer:?}");
    assert_eq!(count().await?, 1);

    second.post(CONFIG_MAPS, &object).await?.ok()?;
    assert_eq!(count().await?, 2, "the pause was too short for the cluster to forget the id");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn masters_tell_front_doors_whom_the_leader_does_not_hear() -> Result<()> {
    const REPORT: &str = "/trireme/masters?silence";
    let cluster = Cluster::up(3, 0)?;
    let leader = cluster.leader().await?;
    let paused = wait_for_answer(&cluster, leader, REPORT, |_| true).await?["id"].clone();
    cluster.signal(&format!("m{}", leader + 1), Signal::STOP)?;

    let is_only_silent = |report: &Value| {
        let members = report["members"].as_array().into_iter().flatten();
        let silent = members.filter(|member| member["silentMilliseconds"].as_u64() >= Some(2000));
        silent.map(|member| &member["id"]).eq([&paused])
    };
    for other in [(leader + 1) % 3, (leader + 2) % 3] {
        let report = wait_for_answer(&cluster, other, REPORT, is_only_silent).await?;
        assert!(report["id"].is_u64() && report["id"] != paused, "{report}");
        assert!(report["electionTimeoutMilliseconds"].as_u64() > Some(0), "{report}");
    }
    cluster.signal(&format!("m{}", leader + 1), Signal::CONT)
}
