//! Bystanders: modest clients that must not notice what other clients do.
//!
//! A bystander has one connection, one item and a watch of it. In each turn it writes the item,
//! waits for the event, reads the item and lists its namespace. It never retries or reconnects, and
//! stops at its first error.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tests_e2e::Client;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::api::Api;
use super::call::{Call, Outcome};
use super::clients::{Clients, User};
use super::stream::Stream;
use super::wait::{HANG_LIMIT, until};

pub(super) const NAMESPACE: &str = "bystanders";
/// A large Deployment. A reserve for tiny requests must not be enough to pass.
const VALUE_BYTES: usize = 40_000;
/// Half of the nightly limit on waits, so that a turn meets any stall that is clearly longer.
const PAUSE: Duration = Duration::from_millis(500);
/// The administrator is also the client that leaks or is paused, and all clients have one address.
const ROLES: [(&str, Api, User); 4] = [
    ("rest-tenant", Api::Rest, User::Bystander),
    ("rest-admin", Api::Rest, User::Admin),
    ("grpc-admin", Api::Grpc, User::Admin),
    ("etcd-admin", Api::Etcd, User::Admin),
];

/// What one bystander has seen.
#[derive(Default)]
struct Record {
    name: String,
    turns: usize,
    longest_wait: Duration,
    slowest_step: &'static str,
    error: Option<anyhow::Error>,
}

/// Dropping them stops them.
#[derive(Default)]
pub(super) struct Bystanders {
    tasks: JoinSet<()>,
    records: Vec<watch::Receiver<Record>>,
}

impl Bystanders {
    /// Adds all roles at a master, and waits for their first turn. The `excused` outcomes are no
    /// errors.
    pub(super) async fn add(
        &mut self,
        clients: &Clients<'_>,
        master: usize,
        excused: &'static [Outcome],
    ) -> Result<()> {
        for (role, api, user) in ROLES {
            let name = format!("{role}-at-m{}", master + 1);
            // The master may still be releasing what earlier clients held.
            let mut refusal = String::new();
            let started = until("a bystander is served", async || {
                let start = async {
                    Bystander::start(&name, api, clients.dial(user, master, api).await?, excused)
                        .await
                };
                Ok(start.await.inspect_err(|error| refusal = format!("{error:#}")).ok())
            })
            .await;
            let bystander = started.with_context(|| format!("{name}: {refusal}"))?;
            self.records.push(bystander.record.subscribe());
            self.tasks.spawn(bystander.run());
        }
        Ok(())
    }

    /// Waits until each bystander has finished this many more turns, or has failed.
    pub(super) async fn wait_for_turns(&self, count: usize) {
        let waits = self.records.iter().map(async |record| {
            let mut record = record.clone();
            let wanted = record.borrow().turns + count;
            let _ = record.wait_for(|record| record.turns >= wanted).await;
        });
        futures::future::join_all(waits).await;
    }

    pub(super) fn longest_wait(&self) -> Duration {
        self.records.iter().map(|record| record.borrow().longest_wait).max().unwrap_or_default()
    }

    /// Who saw an error, or waited too long.
    pub(super) fn findings(&self, wait_limit: Option<Duration>) -> Vec<String> {
        let mut findings = Vec::new();
        for record in &self.records {
            let Record { name, turns, longest_wait, slowest_step, error } = &*record.borrow();
            if let Some(error) = error {
                findings.push(format!("bystander {name}, in turn {}: {error:#}", turns + 1));
            } else if wait_limit.is_some_and(|limit| *longest_wait >= limit) {
                findings.push(format!(
                    "bystander {name} waited {longest_wait:.1?} for its {slowest_step}"
                ));
            }
        }
        findings
    }
}

/// A tenant who holds next to nothing opens a new connection, and takes one turn.
pub(super) async fn check_newcomer(clients: &Clients<'_>, master: usize) -> Result<()> {
    let client = clients
        .dial(User::Bystander, master, Api::Rest)
        .await
        .context("a newcomer's connection")?;
    Bystander::start("newcomer", Api::Rest, client, &[]).await.map(drop).context("a newcomer")
}

struct Bystander {
    name: String,
    api: Api,
    client: Client,
    events: Stream,
    excused: &'static [Outcome],
    record: watch::Sender<Record>,
}

impl Bystander {
    async fn start(
        name: &str,
        api: Api,
        client: Client,
        excused: &'static [Outcome],
    ) -> Result<Self> {
        let record = watch::Sender::new(Record { name: name.to_owned(), ..Record::default() });
        let events =
            measure(&record, "watch", Stream::watch(&client, &api.watch(NAMESPACE, name))).await?;
        let mut bystander = Self { name: name.to_owned(), api, client, events, excused, record };
        bystander.take_turn().await?;
        // The first turn precedes the accident, so its waits do not count.
        bystander.record.send_modify(|record| record.longest_wait = Duration::ZERO);
        Ok(bystander)
    }

    async fn run(mut self) {
        loop {
            sleep(PAUSE).await;
            if let Err(error) = self.take_turn().await {
                return self.record.send_modify(|record| record.error = Some(error));
            }
        }
    }

    async fn take_turn(&mut self) -> Result<()> {
        // All values have one length, so that a full store accepts them.
        let stamp = format!("{:.9}", jiff::Timestamp::now());
        let write = self.api.write(NAMESPACE, &self.name, stamp.clone() + &"x".repeat(VALUE_BYTES));
        if self.send("write", &write, "").await? == Outcome::Served {
            let event = async {
                while !String::from_utf8_lossy(&self.events.next_of_watch().await?).contains(&stamp)
                {
                }
                Ok(())
            };
            measure(&self.record, "event", event).await?;
            self.send("read", &self.api.read(NAMESPACE, &self.name), &stamp).await?;
            self.send("list", &self.api.list(NAMESPACE), &stamp).await?;
        }
        self.record.send_modify(|record| record.turns += 1);
        Ok(())
    }

    async fn send(&self, step: &'static str, call: &Call, expected_text: &str) -> Result<Outcome> {
        let exchange = async {
            ensure!(!self.client.is_closed(), "the master has closed the connection");
            let response = call.send(self.client.clone()).await?;
            if !self.excused.contains(&response.outcome) {
                response.check_served()?;
                ensure!(
                    response.text().contains(expected_text),
                    "the response lacks the last write"
                );
            }
            Ok(response.outcome)
        };
        measure(&self.record, step, Box::pin(exchange)).await
    }
}

/// Runs one step of a turn, and records its duration.
async fn measure<T>(
    record: &watch::Sender<Record>,
    step: &'static str,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let started = Instant::now();
    let result = timeout(HANG_LIMIT, work).await.with_context(|| format!("its {step} hangs"))?;
    let wait = started.elapsed();
    record.send_modify(|record| {
        if wait > record.longest_wait {
            record.longest_wait = wait;
            record.slowest_step = step;
        }
    });
    result.with_context(|| format!("its {step} failed after {wait:.1?}"))
}
