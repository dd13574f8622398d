//! Leaks: a client opens watches, streams or connections, and never closes them.
//!
//! A leak continues until it would have filled the master's memory, or the master keeps refusing
//! it. The master may refuse, delay or disconnect the leaker in any way.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use api_proto::etcd::etcdserverpb::WatchResponse;
use futures::future::join_all;
use prost::Message;
use rustix::process::{Resource, getrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::target::{NAMESPACE, Target};
use crate::memory::api::Api;
use crate::memory::call::Call;
use crate::memory::clients::User;
use crate::memory::stream::Stream;

/// Less than a master needs for each, so that a leak of the memory divided by these exceeds the
/// free memory.
const WATCH_BYTES_MIN: usize = 400;
const STREAM_BYTES_MIN: usize = 6_000;
const CONNECTION_BYTES_MIN: usize = 25_000;
/// Linux has 28,000 ephemeral ports by default.
const CONNECTIONS_MAX: usize = 25_000;
/// Below the API port's limit of 1,000, at which clients open another connection. etcd's port has
/// no limit.
const STREAMS_PER_CONNECTION: usize = 900;
/// Attempts in flight. They fit into the queues of flow control and of a listening socket.
const BATCH: usize = 50;
/// The leaker gives up after this many failed attempts, which show that it cannot get past a
/// refusal by retrying.
const REFUSALS_MAX: usize = 10 * BATCH;
/// The master may let a leaker wait. An attempt that takes this long counts as refused.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(10);
/// On a slow machine a leak stops growing after this, well before the accident counts as hung.
const GROWTH_LIMIT: Duration = Duration::from_secs(150);
/// A UUID, and a key whose copies take more than its stream.
const KEY_BYTES: [usize; 2] = [36, 12_000];

fn watch(target: &Target<'_>, api: Api, number: usize) -> Call {
    watch_key(
        api,
        number,
        KEY_BYTES[target.options.draw(&format!("leaked keys of {api:?}"), KEY_BYTES.len())],
    )
}

fn watch_key(api: Api, number: usize, width: usize) -> Call {
    api.watch(NAMESPACE, &format!("job-{number:x<width$}"))
}

/// All watches share one stream, as in etcd's client for Go.
pub(super) async fn leak_etcd_watches(target: &Target<'_>) -> Result<()> {
    let count = target.memory_bytes() / WATCH_BYTES_MIN;
    let encode = move || {
        let mut requests = Vec::new();
        (0..count).for_each(|number| {
            requests.extend_from_slice(&watch_key(Api::Etcd, number, KEY_BYTES[0]).body)
        });
        requests
    };
    let call = Call {
        body: tokio::task::spawn_blocking(encode).await?.into(),
        ..watch(target, Api::Etcd, 0)
    };
    let client = target.dial(User::Admin, Api::Etcd).await?;
    let mut stream = Stream::open(&client, &call).await?;

    let mut leak = Leak::new();
    while leak.opened.len() + leak.refusals < count && leak.started.elapsed() < GROWTH_LIMIT {
        match attempt(stream.next()).await {
            Ok(message) => {
                let response = WatchResponse::decode(message)?;
                leak.record(if response.canceled { Err(response.cancel_reason) } else { Ok(()) });
            }
            Err(end) => {
                leak.record(Err(end));
                break;
            }
        }
    }
    leak.hold(target).await
}

/// Each watch has a stream, on as few connections as possible.
pub(super) async fn leak_streams(target: &Target<'_>, api: Api) -> Result<()> {
    let current = Mutex::new(target.dial(User::Admin, api).await?);
    leak(target, target.memory_bytes() / STREAM_BYTES_MIN, async |number| {
        let mut current = current.lock().await;
        if current.is_closed()
            || (api != Api::Etcd && number.is_multiple_of(STREAMS_PER_CONNECTION))
        {
            *current = target.dial(User::Admin, api).await?;
        }
        let client = current.clone();
        drop(current);
        Ok((Stream::watch(&client, &watch(target, api, number)).await?, client))
    })
    .await
}

/// Each watch has a connection, so none of the leaker's connections holds more than a bystander's.
pub(super) async fn leak_connections(target: &Target<'_>, api: Api) -> Result<()> {
    leak(target, connection_count(target), async |number| {
        let client = target.dial(User::Admin, api).await?;
        Ok((Stream::watch(&client, &watch(target, api, number)).await?, client))
    })
    .await
}

/// Each connection serves one read, and stays open. They alternate between the two ports.
pub(super) async fn leak_idle_connections(target: &Target<'_>) -> Result<()> {
    leak(target, connection_count(target), async |number| {
        let api = [Api::Grpc, Api::Etcd][number % 2];
        let client = target.dial(User::Admin, api).await?;
        api.read(NAMESPACE, "absent").require(&client).await?;
        Ok(client)
    })
    .await
}

/// A tenant watches over HTTP/1.1, as Kubernetes' client for Python does.
pub(super) async fn leak_tenant_watches(target: &Target<'_>) -> Result<()> {
    const ACCEPTED: &[u8] = b"HTTP/1.1 200";
    let address = target.masters.address(target.master, Api::Rest);
    leak(target, connection_count(target), async |number| {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        // A master takes the protocol from the first bytes, whatever TLS has negotiated.
        let mut socket = target.clients.credentials(User::Tenant).secure(socket).await?;
        let request = format!(
            "GET {} HTTP/1.1\r\nHost: {address}\r\n\r\n",
            watch(target, Api::Rest, number).path
        );
        socket.write_all(request.as_bytes()).await?;
        socket.flush().await?;

        let mut status = [0; ACCEPTED.len()];
        socket.read_exact(&mut status).await?;
        ensure!(status == ACCEPTED, "{}", String::from_utf8_lossy(&status));
        Ok(socket)
    })
    .await
}

/// Leaves a tenth of the file descriptors to other clients.
fn connection_count(target: &Target<'_>) -> usize {
    let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) as usize;
    (target.memory_bytes() / CONNECTION_BYTES_MIN).min(descriptors / 10 * 9).min(CONNECTIONS_MAX)
}

async fn leak<T>(
    target: &Target<'_>,
    count: usize,
    open: impl AsyncFn(usize) -> Result<T>,
) -> Result<()> {
    let mut leak = Leak::new();
    for first in (0..count).step_by(BATCH) {
        for result in join_all((first..first + BATCH).map(|number| attempt(open(number)))).await {
            leak.record(result);
        }
        if leak.refusals >= REFUSALS_MAX || leak.started.elapsed() >= GROWTH_LIMIT {
            break;
        }
    }
    leak.hold(target).await
}

async fn attempt<T>(work: impl Future<Output = Result<T>>) -> Result<T, String> {
    let result = timeout(ATTEMPT_LIMIT, work).await.context("no response");
    result.flatten().map_err(|error| format!("{error:#}"))
}

/// What the leaker has opened, and what it was refused.
struct Leak<T> {
    opened: Vec<T>,
    refusals: usize,
    started: Instant,
}

impl<T> Leak<T> {
    fn new() -> Self {
        Self { opened: Vec::new(), refusals: 0, started: Instant::now() }
    }

    fn record(&mut self, result: Result<T, String>) {
        match result {
            Ok(opened) => self.opened.push(opened),
            Err(refusal) => {
                if self.refusals == 0 {
                    println!("    after {} the leaker saw: {refusal}", self.opened.len());
                }
                self.refusals += 1;
            }
        }
    }

    async fn hold(self, target: &Target<'_>) -> Result<()> {
        println!(
            "    the leaker opened {}, and {} attempts failed",
            self.opened.len(),
            self.refusals
        );
        ensure!(!self.opened.is_empty(), "the leaker was refused before it held anything");
        target.observe().await
    }
}
