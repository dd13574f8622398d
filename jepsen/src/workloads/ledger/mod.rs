//! A bank through `trireme.v1`, whose accounts are custom objects and keys. The leader of an
//! election moves money in fenced transactions, and is often deposed. Lists and mirrors add it up.

mod accounts;
mod auditors;
mod tellers;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use api_client::{Client, Config, Error, Freshness};
use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::{Map, Value, json};
use tokio::time::{sleep, timeout};
use tonic::Code;

pub use self::accounts::{ACCOUNTS, BALANCE};
use super::workload::Workload;
use crate::common::history::{Call, End, Ticket};
use crate::round::Round;

/// Longer than a failover, and shorter than some faults, so that some outcomes stay unknown.
const DEADLINE: Duration = Duration::from_secs(5);
/// How long each of the last steps may take, after all faults have ended.
const FINISH_LIMIT: Duration = Duration::from_secs(20);
/// The pause after a failed call.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub static WORKLOAD: Workload = Workload {
    name: "ledger",
    text: "money moved between custom objects and keys by a leader that is often deposed; lists and mirrors add it up",
    clients: 1,
    nodes: 0,
    uses_etcd: false,
    run: |round, _| run(round).boxed(),
    finish: Some(|round, _| finish(round).boxed()),
};

/// A client with connections of its own, which chooses its masters.
fn connect(round: &Round) -> Result<Client> {
    let mut config = Config::from_kubeconfig(&round.cluster.directory().join("admin/kubeconfig"))?;
    let address = |index| round.cluster.site().api(index).to_string();
    config.options.masters = (0..round.cluster.masters()).map(address).collect();
    config.options.deadline = DEADLINE;
    Ok(config.connect()?)
}

fn invoke(round: &Round, f: &'static str, key: &str, input: Value) -> Ticket {
    round.recorder.invoke(Call {
        process: round.recorder.process(),
        workload: WORKLOAD.name,
        f,
        key: key.to_owned(),
        input,
        master: round.cluster.masters(),
    })
}

/// Whether a master, or the cluster's feature level, is of a release without transactions.
fn is_too_old(error: &Error) -> bool {
    matches!(error.code(), Some(Code::FailedPrecondition | Code::Unimplemented))
}

/// Returns `None` if the round ends first.
async fn until_over<T>(round: &Round, work: BoxFuture<'_, T>) -> Option<T> {
    tokio::select! {
        output = work => Some(output),
        () = round.pause(Duration::MAX) => None,
    }
}

async fn open(client: &Client) {
    while accounts::open(client).await.is_err() {
        sleep(RETRY_PAUSE).await;
    }
}

async fn run(round: Arc<Round>) -> Result<()> {
    let client = connect(&round)?;
    if until_over(&round, open(&client).boxed()).await.is_none() {
        return Ok(());
    }

    let telling = until_over(&round, tellers::run(&round).boxed()).map(Option::transpose);
    tokio::try_join!(telling, auditors::run(&round).boxed())?;
    Ok(())
}

/// Makes a last transfer, and reads the receipts, which tell what became of each.
async fn finish(round: Arc<Round>) -> Result<()> {
    let limit = round.limit(FINISH_LIMIT);
    let client = connect(&round)?.with_timeout(limit);
    let was_open = round.recorder.ops().iter().any(|op| op.workload == WORKLOAD.name);
    if !was_open && accounts::open(&client).boxed().await.is_err_and(|error| is_too_old(&error)) {
        tests_skip::skip("workload ledger: this cluster has no transactions");
        return Ok(());
    }
    let transferring = async {
        open(&client).await;
        tellers::transfer_once(&round, &client).await
    };
    let transferred = async { timeout(limit, transferring.boxed()).await? };
    round.expect("a leader makes a transfer after all faults", transferred).await;

    let ticket = invoke(&round, "receipts", "", Value::Null);
    let listed = client.list(tellers::RECEIPTS, Freshness::Linearizable).collect().await;
    let receipts = listed.map(|(entries, _)| {
        let receipt = |entry: &api_client::v1::Entry| {
            let id = String::from_utf8_lossy(&entry.key[tellers::RECEIPTS.len()..]).into_owned();
            (id, json!({"count": entry.version, "at": entry.mod_revision}))
        };
        entries.iter().map(receipt).collect::<Map<_, _>>()
    });
    let end = receipts.map_or_else(|error| End::Fail(error.to_string()), |all| End::Ok(all.into()));
    round.recorder.complete(ticket, end);
    Ok(())
}

/// Records the balances of a cluster that was restored from this round's backup.
///
/// # Errors
/// When the restored cluster does not answer.
pub(super) async fn audit_restored(round: &Round, directory: &Path) -> Result<()> {
    let client = Config::from_kubeconfig(&directory.join("kubeconfig"))?.connect()?;
    let ticket = invoke(round, "restored", &directory.display().to_string(), Value::Null);
    let balances = accounts::read_stored(&client).await?;
    round.recorder.complete(ticket, End::Ok(balances.to_json()));
    Ok(())
}
