//! Open-loop load: writes at a fixed rate. Each write has its time, and its latency counts from
//! then, even if it is sent later.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use api_proto::etcd::etcdserverpb as pb;
use bytes::Bytes;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use rand::RngCore;

use crate::store::client::{Client, framed};

/// The number of writers that share the rate: so many writes may be in flight.
const WRITERS: u64 = 256;

/// Writes at a fixed rate.
#[derive(Clone)]
pub struct OpenLoop<R> {
    pub connections: Vec<Client>,
    pub per_second: u64,
    /// Creates the put with this number.
    pub request: R,
    /// The number of writes so far.
    pub done: Arc<AtomicU64>,
}

/// The latencies of the writes during an operation.
pub struct WriteLatencies {
    /// How long the operation took.
    pub took: Duration,
    latencies: Histogram<u64>,
}

#[expect(clippy::cast_precision_loss, reason = "microseconds")]
fn ms(us: u64) -> f64 {
    us as f64 / 1e3
}

impl WriteLatencies {
    /// Prints them as a row of a table.
    pub fn print(&self, what: &str) {
        let Self { took, latencies } = self;
        let seconds = took.as_secs_f64();
        #[expect(clippy::cast_precision_loss, reason = "a count")]
        let rate = latencies.len() as f64 / seconds.max(1e-3);
        println!(
            "{what:<52}{seconds:>9.1}{rate:>9.0}{:>9.2}{:>9.2}{:>9.1}",
            ms(latencies.value_at_quantile(0.5)),
            ms(latencies.value_at_quantile(0.99)),
            ms(latencies.max())
        );
    }

    /// Prints the head of the table.
    pub fn print_head(what: &str) {
        println!(
            "{what:<52}{:>9}{:>9}{:>9}{:>9}{:>9}",
            "seconds", "puts/s", "p50", "p99", "longest"
        );
    }
}

impl<R: Fn(u64) -> pb::PutRequest + Clone + Send + 'static> OpenLoop<R> {
    /// Runs an operation during the writes, and returns its result and their latencies. The writes
    /// begin anew each time, so that the effects of one operation do not count for the next.
    pub async fn during<T>(
        &self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(T, WriteLatencies)> {
        let latencies = Arc::new(Mutex::new(Histogram::<u64>::new(3)?));
        let stop = Arc::new(AtomicBool::new(false));
        let start = Instant::now();
        let writers = (0..WRITERS).map(|writer| {
            tokio::spawn(self.clone().write(writer, start, latencies.clone(), stop.clone()))
        });
        let writers: Vec<_> = writers.collect();
        let done = work.await?;
        let took = start.elapsed();
        stop.store(true, Ordering::Relaxed);
        for writer in writers {
            writer.await??;
        }
        let latencies = std::mem::replace(&mut *latencies.lock(), Histogram::new(3)?);
        Ok((done, WriteLatencies { took, latencies }))
    }

    async fn write(
        self,
        writer: u64,
        start: Instant,
        latencies: Arc<Mutex<Histogram<u64>>>,
        stop: Arc<AtomicBool>,
    ) -> Result<()> {
        let connection = &self.connections[usize::try_from(writer)? % self.connections.len()];
        for number in (writer..).step_by(usize::try_from(WRITERS)?) {
            let due = start + Duration::from_micros(number * 1_000_000 / self.per_second);
            tokio::time::sleep_until(due.into()).await;
            if stop.load(Ordering::Relaxed) {
                break;
            }
            connection.raw("/etcdserverpb.KV/Put", framed(&(self.request)(number))).await?;
            latencies.lock().record(u64::try_from(due.elapsed().as_micros())?.max(1))?;
            self.done.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// A random value, which cannot be compressed.
pub fn value(bytes: usize) -> Bytes {
    let mut value = vec![0; bytes];
    rand::rng().fill_bytes(&mut value);
    value.into()
}
