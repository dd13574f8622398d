//! `handover WAITERS PID...` measures a lock's handover while so many candidates wait: the processor
//! time of this program and of the masters with these process ids, and the bytes on loopback.
//! Sessions and watches cost something meanwhile, so it also measures an equal time without one.

use std::collections::VecDeque;
use std::error::Error;
use std::io::Write;
use std::ops::Sub;
use std::time::{Duration, Instant, UNIX_EPOCH};

use api_client::{Client, Config, Lock, v1};
use tokio::task::JoinHandle;

/// Each waiter takes one of a connection's 1,000 streams.
const CLIENTS: usize = 4;
/// The handovers between two refills of the queue, which are not measured.
const BURST: usize = 8;
const BURSTS: usize = 50;
const TTL_SECONDS: i64 = 60;
/// A candidate cannot be asked whether it has begun to wait. This is ample for its list and watch.
const SETTLING: Duration = Duration::from_millis(200);

type Outcome<T> = Result<T, Box<dyn Error>>;

#[derive(Clone, Copy)]
struct Usage {
    client_ns: u64,
    masters_ns: u64,
    bytes: u64,
}

impl Usage {
    fn read(masters: &[String]) -> Outcome<Self> {
        let devices = std::fs::read_to_string("/proc/net/dev")?;
        let loopback = devices.lines().find_map(|line| line.trim().strip_prefix("lo:"));
        Ok(Self {
            client_ns: processor_ns("self")?,
            masters_ns: masters.iter().map(|pid| processor_ns(pid)).sum::<Outcome<u64>>()?,
            bytes: first_number(loopback.ok_or("no loopback")?)?,
        })
    }
}

impl Sub for Usage {
    type Output = Self;

    /// A thread that has ended takes its time with it.
    fn sub(self, before: Self) -> Self {
        Self {
            client_ns: self.client_ns.saturating_sub(before.client_ns),
            masters_ns: self.masters_ns.saturating_sub(before.masters_ns),
            bytes: self.bytes - before.bytes,
        }
    }
}

fn first_number(text: &str) -> Outcome<u64> {
    Ok(text.split_whitespace().next().ok_or("no number")?.parse()?)
}

fn processor_ns(pid: &str) -> Outcome<u64> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
    let files = threads.flat_map(|thread| std::fs::read_to_string(thread.path().join("schedstat")));
    files.map(|text| first_number(&text)).sum()
}

struct Queue {
    name: String,
    clients: Vec<Client>,
    waiters: VecDeque<JoinHandle<Result<Lock, api_client::Error>>>,
}

impl Queue {
    /// Adds candidates one by one, so that their order is known.
    async fn fill(&mut self, length: usize) -> Outcome<()> {
        let mut keys = self.clients[0].watch(format!("{}/", self.name), None);
        keys.next().await?;
        while self.waiters.len() < length {
            self.clients.rotate_left(1);
            let client = self.clients[0].clone();
            let name = self.name.clone();
            self.waiters
                .push_back(tokio::spawn(async move { client.lock(&name, TTL_SECONDS).await }));
            while !keys.next().await?.iter().any(|event| event.kind() == v1::event::Kind::Put) {}
        }
        tokio::time::sleep(SETTLING).await;
        Ok(())
    }

    async fn next_holder(&mut self) -> Outcome<Lock> {
        Ok(self.waiters.pop_front().ok_or("nobody waits")?.await??)
    }
}

/// Prints the median of the bursts, for one handover.
fn report(title: &str, bursts: &[Usage]) -> Outcome<()> {
    let median = |field: fn(&Usage) -> u64| {
        let mut values: Vec<u64> = bursts.iter().map(field).collect();
        values.sort_unstable();
        values[values.len() / 2] / BURST as u64
    };
    Ok(writeln!(
        std::io::stdout(),
        "{title}: masters {} µs, client {} µs, {} bytes",
        median(|usage| usage.masters_ns) / 1000,
        median(|usage| usage.client_ns) / 1000,
        median(|usage| usage.bytes),
    )?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let mut arguments = std::env::args().skip(1);
    let waiters: usize = arguments.next().ok_or("usage: handover WAITERS PID...")?.parse()?;
    let masters: Vec<String> = arguments.collect();

    let config = Config::from_environment()?;
    let mut queue = Queue {
        name: format!("/handovers/{}", UNIX_EPOCH.elapsed()?.as_nanos()),
        clients: (0..CLIENTS).map(|_| config.connect()).collect::<Result<_, _>>()?,
        waiters: VecDeque::new(),
    };
    queue.fill(1).await?;
    let mut holder = queue.next_holder().await?;

    let mut bursts = Vec::new();
    let mut pauses = Vec::new();
    for _ in 0..BURSTS {
        queue.fill(waiters + BURST / 2).await?;
        let before = Usage::read(&masters)?;
        let begun = Instant::now();
        for _ in 0..BURST {
            holder.release().await?;
            holder = queue.next_holder().await?;
        }
        let length = begun.elapsed();
        let after = Usage::read(&masters)?;
        tokio::time::sleep(length).await;
        bursts.push(after - before);
        pauses.push(Usage::read(&masters)? - after);
    }

    report(&format!("a handover among {waiters} waiters"), &bursts)?;
    report("as long without one", &pauses)
}
