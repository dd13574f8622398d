//! Point-in-time restores: a client changes Secrets and lists them, and then restores the
//! continuous backup to some of those lists.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::FutureExt;
use rand::Rng;
use rand::seq::IndexedRandom;
use serde_json::{Value, json};

use super::ledger;
use super::workload::Workload;
use crate::common::history::{Call, End};
use crate::round::Round;
use crate::round::kubernetes::{Answer, Session};

/// Few, so that most writes replace or delete one.
const OBJECTS: u32 = 8;
/// Not in the workloads' namespace, where the workload `quota` limits and counts Secrets.
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
/// Restores in a round, each of which starts a master.
const RESTORES: usize = 8;
/// How long a change may take to reach the backup.
const LAG_LIMIT: Duration = Duration::from_secs(10);
/// How long a restore and the start of its master may take.
const COMMAND_LIMIT: Duration = Duration::from_secs(60);
/// A revision that no round reaches, so its restore must be refused.
const UNCOVERED: u64 = 900_000_000;

pub static WORKLOAD: Workload = Workload {
    name: "restore",
    text: "Secrets created, changed and deleted; the continuous backup restored to the revisions and times of earlier lists",
    clients: 1,
    nodes: 0,
    uses_etcd: false,
    run: |round, _| run(round).boxed(),
    finish: Some(|round, _| finish(round).boxed()),
};

/// The uid and the data of each Secret of a list. A restore changes the revisions.
fn content(list: &Value) -> Value {
    let items = list["items"].as_array().into_iter().flatten();
    let named = items.filter_map(|item| {
        Some((item["metadata"]["name"].as_str()?, [&item["metadata"]["uid"], &item["data"]]))
    });
    json!(named.filter(|(name, _)| name.starts_with("restore-")).collect::<BTreeMap<_, _>>())
}

fn call(round: &Round, f: &'static str, master: usize, input: Value) -> Call {
    Call {
        process: round.recorder.process(),
        workload: "restore",
        f,
        key: String::new(),
        input,
        master,
    }
}

async fn run(round: Arc<Round>) -> Result<()> {
    let mut random = round.random("restore");
    let mut session = Session::new(round.clone());
    while !round.is_over() {
        let master = random.random_range(0..round.cluster.masters());
        let name = format!("restore-{}", random.random_range(0..OBJECTS));
        let path = format!("{SECRETS}/{name}");
        let secret = json!({
            "metadata": {"name": name},
            "stringData": {"v": random.random::<u64>().to_string()},
        });
        // Whatever becomes of a write, the lists say what is true.
        match random.random_range(0..5) {
            0 => session.delete(master, &path, &Value::Null).await,
            1 | 2 => session.post(master, SECRETS, &secret).await,
            _ => session.merge(master, &path, &secret).await,
        };

        let ticket = round.recorder.invoke(call(&round, "list", master, Value::Null));
        let answer = session.get(master, SECRETS).await;
        let end = answer
            .end_of_read(|list| json!({"position": revision(&list), "content": content(&list)}));
        round.recorder.complete(ticket, end);
        let pause = random.random_range(0..80);
        round.pause(Duration::from_millis(pause)).await;
    }
    Ok(())
}

fn revision(object: &Value) -> Option<u64> {
    object["metadata"]["resourceVersion"].as_str()?.parse().ok()
}

async fn finish(round: Arc<Round>) -> Result<()> {
    // Containers keep their backups in a volume.
    if round.cluster.site().containers().is_some() {
        return Ok(());
    }

    let mut session = Session::new(round.clone());
    let last = session.post(0, SECRETS, &json!({"metadata": {"name": "last"}})).await;
    anyhow::ensure!(
        !matches!(last, Answer::Refused { .. }),
        "the write before the restores was refused: {last:?}"
    );
    let Answer::Done(last) = last else { return Ok(()) };
    let written = Instant::now();
    let mut tick = tokio::time::interval(Duration::from_millis(100));
    while written.elapsed() < LAG_LIMIT && backed_up_revision(&round) < revision(&last) {
        tick.tick().await;
    }

    let mut lists = round.recorder.ops();
    // Earlier ones may be from before the first base backup.
    lists.retain(|op| op.workload == "restore" && op.result().is_some() && op.invoked > LAG_LIMIT);
    let chosen: Vec<_> = lists.choose_multiple(&mut round.random("restores"), RESTORES).collect();
    for (number, list) in chosen.into_iter().enumerate() {
        let seen = list.result().context("a list without a result")?;
        if number % 2 == 0 {
            let position = &seen["position"];
            restore(&round, "at-revision", position.clone(), Some(position.to_string())).await;
        } else {
            let time = jiff::Timestamp::now() - (round.recorder.now() - list.invoked);
            restore(&round, "at-time", json!(list.invoked.as_secs_f64()), Some(time.to_string()))
                .await;
        }
    }
    restore(&round, "uncovered", json!(UNCOVERED), Some(UNCOVERED.to_string())).await;
    restore(&round, "latest", json!(revision(&last)), None).await;
    Ok(())
}

/// The last revision in the continuous backup, by the names of its segments:
/// `TIMELINE-REVISION-TIME-AFTER.changes`.
fn backed_up_revision(round: &Round) -> Option<u64> {
    let files = std::fs::read_dir(round.cluster.directory().join("backups/continuous/changes"))
        .ok()?
        .flatten();
    files
        .filter_map(|file| {
            file.file_name().to_str()?.strip_suffix(".changes")?.rsplit('-').nth(2)?.parse().ok()
        })
        .max()
}

async fn restore(round: &Round, f: &'static str, input: Value, at: Option<String>) {
    let ticket = round.recorder.invoke(call(round, f, 0, input));
    let directory = round.cluster.directory().to_owned();
    let mut command = round.cluster.client_command();
    let restoring = async {
        let (cluster, summary) = tokio::task::spawn_blocking(move || {
            let mut summary = Value::Null;
            let cluster = tests_e2e::Cluster::from(1, 0, |dir, port| {
                command
                    .args(["snapshot", "restore", "--masters=1", "--nodes=0", "--output=json"])
                    .arg(directory.join("backups"));
                command
                    .arg("--recovery-key")
                    .arg(directory.join("authority"))
                    .arg("--dir")
                    .arg(dir);
                command.arg(format!("--base-port={port}")).args(at.map(|at| format!("--at={at}")));
                let mut output = command.output()?;

                // Faults leave gaps. The client follows the refusal's advice, and the checker
                // decides whether a gap is justified.
                let was_refused = !output.status.success()
                    && str::from_utf8(&output.stderr)?.contains("--nearest");
                if was_refused {
                    output = command.arg("--nearest").output()?;
                }
                summary = serde_json::from_slice(&output.stdout)
                    .context(String::from_utf8(output.stderr)?)?;
                summary["refused"] = was_refused.into();
                Ok(())
            })?;
            anyhow::Ok((cluster, summary))
        })
        .await??;
        let list = cluster.client(0).await?.get(SECRETS).await?.success()?;
        ledger::audit_restored(round, cluster.dir()).boxed().await?;
        anyhow::Ok(
            json!({"position": summary["fromRevision"], "refused": summary["refused"], "content": content(&list)}),
        )
    };
    let restored =
        tokio::time::timeout(COMMAND_LIMIT, restoring).await.map_err(Into::into).flatten();
    let end = restored.map_or_else(|why| End::Fail(format!("{why:#}")), End::Ok);
    round.recorder.complete(ticket, end);
}
