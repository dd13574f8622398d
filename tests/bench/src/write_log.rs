//! A log of writes and their answers, which is compared with the objects that the cluster holds in
//! the end.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};
use tests_e2e::Client;
use tokio::sync::watch;

/// The namespace of the written objects.
pub const NAMESPACE: &str = "default";
const LABEL: &str = "bench.trireme.io/request";

/// The answer to a write, as its client saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// 201.
    Acknowledged,
    /// Another status.
    Failed(u16),
    /// The connection broke, or there was no answer: the write may have been applied or not.
    Unknown,
}

/// One write.
#[derive(Clone, Debug)]
pub struct Write {
    /// Its request id, which is a label of its object.
    pub id: String,
    /// When it was sent.
    pub sent: Instant,
    /// When the answer came.
    pub answered: Instant,
    /// The answer.
    pub answer: Answer,
    /// The index of the master.
    pub master: usize,
}

/// All writes, in the order of their answers. It is searched from the end, and no further than
/// necessary: writers wait meanwhile, and that would count as latency of the cluster.
#[derive(Clone, Default)]
pub struct WriteLog(Arc<Mutex<Vec<Write>>>);

/// The result of comparing the log with a master's objects.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Acknowledged writes.
    pub acknowledged: usize,
    /// Acknowledged writes without an object.
    pub lost: usize,
    /// Writes with more than one object.
    pub duplicated: usize,
}

impl WriteLog {
    /// Runs one writer, which creates ConfigMaps one after another until `stop` is true. Each has
    /// its request id as a label and a generated name, so that a write that is applied twice
    /// creates two objects.
    pub async fn write(
        self,
        client: Client,
        master: usize,
        writer: String,
        stop: watch::Receiver<bool>,
    ) {
        for number in 0.. {
            if *stop.borrow() {
                return;
            }
            let id = format!("{writer}-{number}");
            let object = json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": {"generateName": "bench-", "labels": {LABEL: id}},
                "data": {"payload": "x".repeat(200)},
            });
            let sent = Instant::now();
            let reply =
                client.post(&format!("/api/v1/namespaces/{NAMESPACE}/configmaps"), &object).await;
            let answer = match reply {
                Ok(reply) if reply.status.as_u16() == 201 => Answer::Acknowledged,
                Ok(reply) => Answer::Failed(reply.status.as_u16()),
                Err(_) => Answer::Unknown,
            };
            {
                let mut writes = self.0.lock().expect("no panic while held");
                writes.push(Write { id, sent, answered: Instant::now(), answer, master });
            }
            if answer == Answer::Unknown {
                return; // The connection is broken; the next round has new writers.
            }
        }
    }

    /// Compares the log with the objects of a master.
    ///
    /// # Errors
    /// When the list fails.
    pub async fn compare(&self, client: &Client) -> Result<Comparison> {
        let list = client
            .get(&format!("/api/v1/namespaces/{NAMESPACE}/configmaps?labelSelector={LABEL}"))
            .await?
            .success()?;
        let mut found: BTreeMap<&str, usize> = BTreeMap::new();
        for item in list["items"].as_array().into_iter().flatten() {
            *found
                .entry(item["metadata"]["labels"][LABEL].as_str().unwrap_or_default())
                .or_default() += 1;
        }
        let writes = self.0.lock().expect("no panic while held");
        let acknowledged = writes.iter().filter(|w| w.answer == Answer::Acknowledged);
        Ok(Comparison {
            acknowledged: acknowledged.clone().count(),
            lost: acknowledged.filter(|w| !found.contains_key(w.id.as_str())).count(),
            duplicated: found.values().filter(|n| **n > 1).count(),
        })
    }

    /// The time from `moment` to the first acknowledgement of a write that was sent after it to one
    /// of `masters`.
    pub fn next_acknowledged(&self, moment: Instant, masters: &[usize]) -> Option<Duration> {
        let writes = self.0.lock().expect("no panic while held");
        writes
            .iter()
            .rev()
            .take_while(|w| w.answered > moment)
            .filter(|w| {
                w.answer == Answer::Acknowledged && masters.contains(&w.master) && w.sent > moment
            })
            .map(|w| w.answered - moment)
            .min()
    }

    /// The answers of writes to `masters` that failed after `since`.
    pub fn failures(&self, masters: &[usize], since: Instant) -> Vec<Answer> {
        let writes = self.0.lock().expect("no panic while held");
        let answered = writes.iter().rev().take_while(|w| w.answered > since);
        answered
            .filter(|w| w.answer != Answer::Acknowledged && masters.contains(&w.master))
            .map(|w| w.answer)
            .collect()
    }
}

/// The median, the 99th percentile and the maximum of durations, in milliseconds.
pub fn summary_ms(mut values: Vec<Duration>) -> Value {
    values.sort();
    let at = |share: f64| {
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            clippy::cast_precision_loss,
            reason = "an index"
        )]
        let index = ((values.len().saturating_sub(1)) as f64 * share).round() as usize;
        values.get(index).map_or(0.0, |d| d.as_secs_f64() * 1e3)
    };
    json!({"median": at(0.5), "p99": at(0.99), "longest": at(1.0)})
}
