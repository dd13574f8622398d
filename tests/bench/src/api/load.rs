//! Load from many workers: rates, latencies, and processor time of servers and client for each
//! request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use tests_e2e::Client;

use crate::usage;

/// Sends `count` requests, numbered from 0, from `workers` workers that share the clients.
///
/// # Errors
/// When a request fails.
pub(crate) async fn load<F, R>(
    clients: &[Client],
    servers: &[i32],
    workers: usize,
    count: usize,
    request: F,
) -> Result<Value>
where
    F: Fn(Client, usize) -> R + Clone + Send + 'static,
    R: Future<Output = Result<()>> + Send,
{
    let next = Arc::new(AtomicUsize::new(0));
    let meter = Meter::start(servers)?;
    let mut running = Vec::new();
    for worker in 0..workers {
        let (next, request) = (next.clone(), request.clone());
        let client = clients[worker % clients.len()].clone();
        running.push(tokio::spawn(async move {
            let mut latencies = Histogram::<u64>::new(3)?;
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= count {
                    return anyhow::Ok(latencies);
                }
                let sent = Instant::now();
                request(client.clone(), number).await?;
                latencies.record(u64::try_from(sent.elapsed().as_micros())?)?;
            }
        }));
    }
    let mut latencies = Histogram::<u64>::new(3)?;
    for worker in running {
        latencies.add(worker.await??)?;
    }
    let mut measured = meter.stop(count)?;
    #[expect(clippy::cast_precision_loss, reason = "microseconds are far below 2^52")]
    let ms = |quantile: f64| latencies.value_at_quantile(quantile) as f64 / 1e3;
    measured["p50_ms"] = ms(0.5).into();
    measured["p99_ms"] = ms(0.99).into();
    Ok(measured)
}

/// A cluster is stuck when what is waited for takes this long.
pub(crate) const STALL_LIMIT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until an object meets a condition.
pub(crate) async fn wait_for(
    client: &Client,
    path: &str,
    condition: impl Fn(&Value) -> bool,
) -> Result<()> {
    let start = Instant::now();
    loop {
        let reply = client.get(path).await?;
        if reply.status.is_success() && condition(&reply.json()?) {
            return Ok(());
        }
        ensure!(
            start.elapsed() < STALL_LIMIT,
            "{path} stays {}",
            String::from_utf8_lossy(&reply.body)
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Measures the processor time of servers and client.
pub(crate) struct Meter {
    servers: Vec<i32>,
    begun: Instant,
    server: usage::Scheduled,
    client: Duration,
}

impl Meter {
    /// Begins to measure.
    ///
    /// # Errors
    /// When a server has exited.
    pub(crate) fn start(servers: &[i32]) -> Result<Self> {
        let (server, client) = (usage::scheduled(servers)?, own()?);
        Ok(Self { servers: servers.to_owned(), begun: Instant::now(), server, client })
    }

    /// The results for `count` operations: their rate, and microseconds of processor time for each.
    ///
    /// # Errors
    /// When a server has exited.
    pub(crate) fn stop(self, count: usize) -> Result<Value> {
        let elapsed = self.begun.elapsed().as_secs_f64();
        #[expect(clippy::cast_precision_loss, reason = "a count is far below 2^52")]
        let operations = count.max(1) as f64;
        let each = |cpu: Duration| (cpu.as_secs_f64() / operations * 1e6).round();
        let server = usage::scheduled(&self.servers)?.since(self.server);
        let client = own()?.saturating_sub(self.client);
        Ok(json!({
            "per_second": (operations / elapsed).round(), "cpu_us": each(server.cpu), "client_cpu_us": each(client),
            "switches": server.switches as f64 / operations,
        }))
    }
}

/// The processor time of this process.
fn own() -> Result<Duration> {
    Ok(usage::of(&[i32::try_from(std::process::id())?])?.cpu)
}
