//! Timed API calls in the background of a benchmark.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use parking_lot::Mutex;
use tests_e2e::Client;
use tests_e2e::client::Reply;
use tokio::task::JoinSet;

/// Latencies, and the number of calls that failed.
#[derive(Default)]
pub struct Latencies {
    pub all: Vec<Duration>,
    pub failed: usize,
}

impl Latencies {
    pub fn percentile_ms(&mut self, percent: usize) -> f64 {
        self.all.sort_unstable();
        self.all
            .get(self.all.len() * percent / 100)
            .map_or(0.0, |latency| latency.as_secs_f64() * 1e3)
    }
}

/// The latencies that several tasks record.
#[derive(Clone, Default)]
pub struct Calls(Arc<Mutex<Latencies>>);

impl Calls {
    /// Records a call, and returns whether it was served. "Not found" is an answer.
    pub fn record(&self, since: Instant, reply: &Result<Reply>) -> bool {
        let is_served =
            reply.as_ref().is_ok_and(|reply| reply.status.is_success() || reply.status == 404);
        let mut latencies = self.0.lock();
        latencies.all.push(since.elapsed());
        latencies.failed += usize::from(!is_served);
        is_served
    }

    /// What was recorded since the last time.
    pub fn take(&self) -> Latencies {
        std::mem::take(&mut self.0.lock())
    }

    /// Lets each of so many callers call once a period, until the tasks are dropped. A latency
    /// counts from when the call was due.
    pub fn repeat<F>(
        &self,
        clients: &[Client],
        callers: usize,
        period: Duration,
        call: fn(Client, usize) -> F,
    ) -> JoinSet<()>
    where
        F: Future<Output = Result<Reply>> + Send + 'static,
    {
        let caller = |number: usize| {
            let (calls, client) = (self.clone(), clients[number % clients.len()].clone());
            let first = Instant::now() + period.mul_f64(number as f64 / callers as f64);
            async move {
                let mut ticks = tokio::time::interval_at(first.into(), period);
                loop {
                    let due = ticks.tick().await;
                    calls.record(due.into(), &call(client.clone(), number).await);
                }
            }
        };
        (0..callers).map(caller).collect()
    }
}
