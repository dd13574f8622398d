//! A spare master joins by `trireme cluster add`, catches up and serves, and is removed by
//! `trireme cluster remove`.

use std::time::Duration;

use anyhow::Result;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::nemesis::{Fault, Layer, Nemesis, Requirement};
use crate::cluster;
use crate::common::faults::Impact;
use crate::common::history::{Call, End};
use crate::round::Round;

/// How long a command may take, and the new master until it serves.
pub(super) const COMMAND_LIMIT: Duration = Duration::from_secs(15);
/// How long a removed master may take until it exits: it drains its clients first.
const EXIT_LIMIT: Duration = Duration::from_secs(20);
/// How often a command is tried that must succeed for the round to go on. These attempts outlast
/// any network fault.
pub(super) const ATTEMPTS: usize = 5;
/// The pause after a refusal, which comes at once.
const RETRY_AFTER: Duration = Duration::from_secs(2);

pub static NEMESIS: Nemesis = Nemesis {
    name: "join",
    text: "a further master joins by token, catches up, and is removed again",
    layer: Layer::Process,
    requires: Requirement::Room,
    lasts_ms: (500, 4000),
    draw: |_, _| Box::new(Join),
};

struct Join;

impl Fault for Join {
    fn prepare<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Impact> {
        let text = format!("{} joins", cluster::name(round.cluster.spare_master()));
        async { Impact { text, ..Impact::default() } }.boxed()
    }

    fn begin<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        record(round, "join", join(round)).map(Ok).boxed()
    }

    fn end<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        async {
            record(round, "remove", remove(round)).await;
            round.cluster.kill(round.cluster.spare_master())
        }
        .boxed()
    }
}

/// Starts the spare master, and waits until it serves.
pub(super) async fn join(round: &Round) -> Result<Value> {
    let spare = round.cluster.spare_master();
    round.cluster.join(round.limit(COMMAND_LIMIT)).await?;
    round.cluster.wait_ready(spare, round.limit(COMMAND_LIMIT)).await?;
    Ok(json!("serves"))
}

async fn remove(round: &Round) -> Result<Value> {
    let spare = round.cluster.spare_master();
    let removed = round
        .cluster
        .run_command(&["remove", "--yes", &cluster::name(spare)], round.limit(COMMAND_LIMIT))
        .await?;
    if round.cluster.wait_exited(spare, round.limit(EXIT_LIMIT)).await {
        return Ok(removed);
    }
    anyhow::bail!("it was removed, and does not exit")
}

/// Removes the spare master, which may vote or may never have joined, and ends its process.
pub(super) async fn dismiss(round: &Round) -> Result<()> {
    for _ in 0..ATTEMPTS {
        if remove(round).await.is_ok() {
            break;
        }
        round.pause(RETRY_AFTER).await;
    }
    round.cluster.kill(round.cluster.spare_master())
}

/// Records the result of a command. It may fail: a network fault may keep it from every leader.
async fn record(round: &Round, f: &'static str, command: impl Future<Output = Result<Value>>) {
    let master = round.cluster.spare_master();
    let process = round.recorder.process();
    let key = String::new();
    let input = json!(cluster::name(master));
    let ticket = round.recorder.invoke(Call { process, workload: "orders", f, key, input, master });
    let end = command.await.map_or_else(|why| End::Info(format!("{why:#}")), End::Ok);
    round.recorder.complete(ticket, end);
}
