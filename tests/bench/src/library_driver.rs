//! The driver of the Rust library for the shapes. `go/shapes_libraries.go` describes its operations
//! and its protocol.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use api_client::{Client, Config, Freshness, Mirror, Session, condition, v1, write};
use bytes::Bytes;
use serde::Serialize;
use tokio::task::JoinSet;

/// As in the other drivers.
const VALUE_BYTES: usize = 256;
const PUTS_PER_TRANSACTION: usize = 7;
const KEYS_READ: usize = 100;
/// No renewal falls into a row.
const TTL_SECONDS: i64 = 24 * 60 * 60;

#[derive(Default, Serialize)]
struct Response {
    /// Of the operations that succeeded.
    milliseconds: Vec<f64>,
    failures: Vec<String>,
}

/// What the workers of one request share.
struct Operation {
    name: String,
    prefix: String,
    client: Client,
    session: Arc<Session>,
    /// Only for `follow`.
    mirror: Option<Mirror<Bytes, v1::Entry>>,
    next_number: AtomicUsize,
}

/// Answers requests until the input ends.
///
/// # Errors
/// When there is no cluster, or a request is malformed.
pub async fn run() -> Result<()> {
    let client = Config::from_environment()?.connect()?;
    let session = Arc::new(client.session(TTL_SECONDS).await?);
    // This blocks only the main thread, which runs none of the runtime's tasks.
    for line in std::io::stdin().lines() {
        let line = line?;
        let [name, prefix, workers, seconds] = line.split(' ').collect::<Vec<_>>()[..] else {
            bail!("not OPERATION PREFIX WORKERS SECONDS: {line}");
        };
        let operation = Operation {
            name: name.to_owned(),
            prefix: prefix.to_owned(),
            client: client.clone(),
            session: session.clone(),
            mirror: None,
            next_number: AtomicUsize::new(0),
        };
        let length = Duration::try_from_secs_f64(seconds.parse()?)?;
        let response = operation.closed_loop(workers.parse()?, length).await;
        let failed =
            |error| Response { failures: vec![format!("{error:#}")], ..Response::default() };
        println!("{}", serde_json::to_string(&response.unwrap_or_else(failed))?);
    }
    Ok(())
}

fn random_value() -> Vec<u8> {
    let mut value = vec![0; VALUE_BYTES];
    rand::fill(&mut value[..]);
    value
}

impl Operation {
    async fn closed_loop(mut self, workers: usize, length: Duration) -> Result<Response> {
        if self.name == "follow" {
            self.mirror = Some(self.client.mirror(self.prefix.clone()).await?);
        }
        let operation = Arc::new(self);
        let end = Instant::now() + length;
        let running: JoinSet<_> = (0..workers).map(|_| operation.clone().work(end)).collect();

        let mut all = Response::default();
        for own in running.join_all().await {
            all.milliseconds.extend(own.milliseconds);
            all.failures.extend(own.failures);
        }
        Ok(all)
    }

    /// Every worker gets a first turn.
    async fn work(self: Arc<Self>, end: Instant) -> Response {
        let mut response = Response::default();
        loop {
            let begun = Instant::now();
            match self.perform(self.next_number.fetch_add(1, Ordering::Relaxed)).await {
                Ok(()) => response.milliseconds.push(begun.elapsed().as_secs_f64() * 1e3),
                Err(error) => response.failures.push(format!("{error:#}")),
            }
            if Instant::now() >= end {
                return response;
            }
        }
    }

    async fn perform(&self, number: usize) -> Result<()> {
        let Self { client, prefix, .. } = self;
        let key = |number: usize| format!("{prefix}{number:08}");
        match self.name.as_str() {
            "put" => {
                client.put(key(number), random_value()).await?;
            }
            "get" => {
                let (entry, _) = client.get(key(number % KEYS_READ), Freshness::default()).await?;
                ensure!(entry.is_some(), "a key is missing");
            }
            "transact" => {
                let part = |index| format!("{}/{index}", key(number));
                let puts = (0..PUTS_PER_TRANSACTION).map(|n| write::put(part(n), random_value()));
                let puts: Vec<_> = puts.collect();
                let response = client.transact([condition::key_absent(part(0))], puts).await?;
                ensure!(response.succeeded, "the transaction's condition did not hold");
            }
            "mirror" => {
                client.mirror(prefix.clone()).await?;
            }
            "follow" => {
                let revision = client.put(key(number), random_value()).await?;
                self.mirror.as_ref().context("no mirror")?.wait_for(revision).await?;
            }
            "lock" => self.session.lock(prefix.trim_end_matches('/')).await?.release().await?,
            other => bail!("no such operation: {other}"),
        }
        Ok(())
    }
}
