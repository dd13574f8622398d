//! The ledger's readers. A list or a mirror has half of the accounts, and reports a version; the
//! other half is read at exactly that version.

use std::time::Duration;

use anyhow::{Context, Result};
use api_client::{Client, Error, Freshness, Mirror, View};
use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::accounts::{self, Balances};
use super::{FINISH_LIMIT, RETRY_PAUSE, connect, invoke, is_too_old, until_over};
use crate::common::history::End;
use crate::round::Round;

type Answer<'a, T> = BoxFuture<'a, Result<T, Error>>;

/// The pause between lists.
const LIST_PAUSE: Duration = Duration::from_millis(50);
/// The pause between the waits for a mirror. Most of them open its stream again.
const WAIT_PAUSE: Duration = Duration::from_millis(500);

/// One of the two mirrors.
struct Half<K: Ord, V> {
    name: &'static str,
    start: fn(&Client) -> Answer<'_, Mirror<K, V>>,
    complete: fn(&Client, View<K, V>) -> Answer<'_, Balances>,
}

pub(super) async fn run(round: &Round) -> Result<()> {
    let objects = Half {
        name: "objects",
        start: |client| client.mirror_objects(accounts::collection(), "", "").boxed(),
        complete: |client, view| {
            async move { Balances::of_objects(client, &values(&view), view.revision()).await }
                .boxed()
        },
    };
    let keys = Half {
        name: "keys",
        start: |client| client.mirror(accounts::KEYS).boxed(),
        complete: |client, view| {
            async move { Balances::of_keys(client, &values(&view), view.revision()).await }.boxed()
        },
    };
    let listing = until_over(round, list(round).boxed()).map(Option::transpose);
    tokio::try_join!(listing, objects.run(round).boxed(), keys.run(round).boxed())?;
    Ok(())
}

fn values<K: Ord, V: Clone>(view: &View<K, V>) -> Vec<V> {
    view.iter().map(|(_, value)| value.clone()).collect()
}

async fn record(
    round: &Round,
    f: &'static str,
    key: &str,
    read: impl Future<Output = Result<Balances, Error>>,
) {
    let ticket = invoke(round, f, key, Value::Null);
    let end = match read.await {
        Ok(balances) => End::Ok(balances.to_json()),
        Err(error) => End::Fail(error.to_string()),
    };
    round.recorder.complete(ticket, end);
}

async fn list(round: &Round) -> Result<()> {
    let client = connect(round)?;
    loop {
        record(round, "list", "listed objects", accounts::read_listed(&client).boxed()).await;
        record(round, "list", "listed keys", accounts::read_stored(&client).boxed()).await;
        sleep(LIST_PAUSE).await;
    }
}

impl<K: Ord + Clone + Send + Sync, V: Clone + PartialEq + Send + Sync> Half<K, V> {
    /// Follows one mirror through all faults. Only masters of an older release may end it.
    async fn run(&self, round: &Round) -> Result<()> {
        let client = connect(round)?;
        while let Some(started) = until_over(round, (self.start)(&client)).await {
            let Ok(mirror) = started else {
                sleep(RETRY_PAUSE).await;
                continue;
            };
            let outcome = match until_over(round, self.audit(round, &client, &mirror).boxed()).await
            {
                Some(error) if is_too_old(&error) => continue,
                Some(error) => Err(error.into()),
                None => catch_up(round, &client, &mirror).boxed().await,
            };
            round.expect("a mirror is current after all faults", async { outcome }).await;
            if round.is_over() {
                break;
            }
        }
        Ok(())
    }

    /// Returns the error that has ended the mirror.
    async fn audit(&self, round: &Round, client: &Client, mirror: &Mirror<K, V>) -> Error {
        // Views wait in a queue, because a reader that is busy would skip some.
        let (sender, mut views) = mpsc::unbounded_channel();
        let reading = async {
            let mut changes = mirror.changes();
            loop {
                match changes.next().await {
                    Ok(update) => drop(sender.send(update.view)),
                    Err(error) => return error,
                }
            }
        };
        let recording = async {
            let key = format!("mirrored {}", self.name);
            while let Some(view) = views.recv().await {
                record(round, "mirror", &key, (self.complete)(client, view)).await;
            }
        };
        // The checker of revisions compares these views with the lists before them.
        let waiting = async {
            let key = format!("listed {}", self.name);
            loop {
                let latest = async {
                    let revision = accounts::read_stored(client).await?.revision;
                    (self.complete)(client, mirror.wait_for(revision).await?).await
                };
                record(round, "mirror", &key, latest.boxed()).await;
                sleep(WAIT_PAUSE).await;
            }
        };
        tokio::select! {
            error = reading => error,
            _ = futures::future::join(recording, waiting) => unreachable!("the waits do not end"),
        }
    }
}

async fn catch_up<K: Ord + Clone, V: Clone>(
    round: &Round,
    client: &Client,
    mirror: &Mirror<K, V>,
) -> Result<()> {
    let limit = round.limit(FINISH_LIMIT);
    let (_, revision) =
        client.with_timeout(limit).get(accounts::KEYS, Freshness::Linearizable).await?;
    let reaching = async {
        // Each wait ends with the client's deadline.
        while mirror.wait_for(revision).await.is_err() {
            mirror.view()?;
        }
        Ok(())
    };
    tokio::time::timeout(limit, reaching).await.context("it stays behind")?
}
