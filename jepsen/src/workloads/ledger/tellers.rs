//! The ledger's writers, and the client that deposes their leader.
//!
//! A teller goes on with its last guard after it has lost the leadership, as a paused program does.
//! Each transfer also puts its receipt, whose version counts how often it was applied.

use std::time::Duration;

use anyhow::Result;
use api_client::{Client, Error, Leadership, Transaction, v1, write};
use futures::FutureExt;
use futures::future::try_join_all;
use rand::Rng;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::sleep;

use super::accounts::{self, ACCOUNTS};
use super::{connect, invoke};
use crate::common::history::End;
use crate::round::Round;

/// The prefix of the receipts.
pub(super) const RECEIPTS: &str = "/ledger/receipts/";
const ELECTION: &str = "/ledger/leader";
const TELLERS: usize = 3;
/// The shortest that there is, so that faults depose leaders too.
const TTL_SECONDS: i64 = 2;
/// Long, so that a slow machine does not depose the last leader.
const LAST_TTL_SECONDS: i64 = 60;
/// The longest time between two depositions: a leader makes about ten transfers.
const REIGN_MS_MAX: u64 = 1500;
/// The pause after a transfer: short, so that most faults meet one.
const PAUSE: Duration = Duration::from_millis(20);
/// The longest pause after a transfer that has failed.
const FAILURE_PAUSE: Duration = Duration::from_millis(400);

/// One account pays two others, so that most transfers have several objects and a key.
struct Transfer {
    id: String,
    /// Each account, and what it gains.
    legs: [(usize, i64); 3],
    leadership: Leadership,
}

pub(super) async fn run(round: &Round) -> Result<()> {
    let tellers = try_join_all((0..TELLERS).map(|number| tell(round, number).boxed()));
    tokio::try_join!(tellers, depose(round).boxed())?;
    Ok(())
}

async fn tell(round: &Round, number: usize) -> Result<()> {
    let client = connect(round)?;
    let (sender, mut leaderships) = watch::channel(None);
    let leading = client.lead(ELECTION, number.to_string(), TTL_SECONDS, |leadership| {
        sender.send_replace(Some(leadership));
        std::future::pending::<Result<()>>()
    });

    let transferring = async {
        let mut random = round.random(&format!("ledger {number}"));
        for count in 0u64.. {
            let leadership = leaderships.borrow_and_update().clone();
            let Some(leadership) = leadership else {
                leaderships.changed().await?;
                continue;
            };
            let transfer = Transfer::draw(format!("{number}-{count}"), leadership, &mut random);
            if transfer.make(round, &client, random.random()).await {
                sleep(PAUSE).await;
            } else {
                let _ = tokio::time::timeout(FAILURE_PAUSE, leaderships.changed()).await;
            }
        }
        Ok(())
    };
    tokio::try_join!(leading.boxed(), transferring.boxed())?;
    Ok(())
}

/// Leads until one transfer is done.
pub(super) async fn transfer_once(round: &Round, client: &Client) -> Result<()> {
    let work = |leadership: Leadership| async move {
        let mut random = round.random("ledger last");
        for count in 0u64.. {
            let id = format!("last-{}-{count}", leadership.token());
            if Transfer::draw(id, leadership.clone(), &mut random).make(round, client, false).await
            {
                break;
            }
            sleep(FAILURE_PAUSE).await;
        }
        Ok(())
    };
    client.lead(ELECTION, "last", LAST_TTL_SECONDS, work).await
}

impl Transfer {
    fn draw(id: String, leadership: Leadership, random: &mut StdRng) -> Self {
        let chosen = rand::seq::index::sample(random, ACCOUNTS, 3).into_vec();
        let amount = random.random_range(1..20);
        let legs = [(chosen[0], -2 * amount), (chosen[1], amount), (chosen[2], amount)];
        Self { id, legs, leadership }
    }

    /// Makes and records the transfer. Returns whether it is known to be done.
    async fn make(&self, round: &Round, client: &Client, resends: bool) -> bool {
        let input = json!({"token": self.leadership.token(), "legs": self.legs});
        let ticket = invoke(round, "transfer", &self.id, input);
        let outcome = if resends {
            self.send_twice(client).boxed().await
        } else {
            self.send_atomically(client).boxed().await
        };

        let end = match outcome {
            Ok(revision) => End::Ok(json!({"revision": revision})),
            Err(error @ Error::GuardFailed) => {
                End::Refused { reason: "GuardFailed".to_owned(), why: error.to_string() }
            }
            Err(Error::OutcomeUnknown(why)) => End::Info(why),
            Err(error) => End::Fail(error.to_string()),
        };
        let is_done = matches!(end, End::Ok(_));
        round.recorder.complete(ticket, end);
        is_done
    }

    async fn send_atomically(&self, client: &Client) -> Result<u64, Error> {
        let decide = |transaction: Transaction| async move {
            for (account, gain) in self.legs {
                let balance = accounts::read_in(&transaction, account).await?;
                transaction.write(accounts::set(account, balance + gain));
            }
            transaction.write(self.receipt());
            Ok::<_, Error>(())
        };
        let ((), revision) = client.atomically([self.leadership.guard().into()], decide).await?;
        Ok(revision)
    }

    /// Acts as a client that has lost the first answer: the second must tell the outcome. If a
    /// condition did not hold, it makes the transfer again.
    async fn send_twice(&self, client: &Client) -> Result<u64, Error> {
        let balances = accounts::read_listed(client).await?;
        let mut conditions = vec![self.leadership.guard().into()];
        let mut writes = vec![self.receipt()];
        for (account, gain) in self.legs {
            let Some((balance, is_unchanged)) = balances.get(account) else {
                return self.send_atomically(client).boxed().await;
            };
            conditions.push(is_unchanged);
            writes.push(accounts::set(account, balance + gain));
        }

        let resending = client.with_request_id(&format!("ledger-{}", self.id))?;
        let _ = resending.transact(conditions.clone(), writes.clone()).await;
        // A refusal may come before the id is looked up, so it tells nothing about the first call.
        let response = resending.transact(conditions, writes).await;
        let response = response.map_err(|error| Error::OutcomeUnknown(error.to_string()))?;
        if response.succeeded {
            Ok(response.revision)
        } else {
            self.send_atomically(client).boxed().await
        }
    }

    fn receipt(&self) -> v1::Write {
        write::put(format!("{RECEIPTS}{}", self.id), "")
    }
}

/// Deletes the leader's key, or revokes its lease, again and again.
async fn depose(round: &Round) -> Result<()> {
    let client = connect(round)?;
    let mut random = round.random("ledger depositions");
    loop {
        sleep(Duration::from_millis(random.random_range(0..REIGN_MS_MAX))).await;
        let Ok(Some(leader)) = client.leader(ELECTION).await else { continue };

        let token = leader.create_revision;
        let ticket = invoke(round, "depose", "", Value::from(token));
        let deposed = if random.random() {
            client.revoke_lease(leader.lease).await.map(|response| response.revision)
        } else {
            let delete = v1::DeleteOp { keys: Some(v1::KeyRange { start: leader.key, end: None }) };
            let then = vec![v1::Op { op: Some(v1::op::Op::Delete(delete)) }];
            let txn = v1::TxnRequest { then, ..Default::default() };
            client.txn(txn).await.map(|response| response.revision)
        };
        let end = match deposed {
            Ok(revision) => End::Ok(json!({"revision": revision})),
            Err(error) => End::Info(error.to_string()),
        };
        round.recorder.complete(ticket, end);
    }
}
