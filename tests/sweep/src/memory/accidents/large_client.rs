//! A large healthy client, which uses etcd's API as kube-apiserver does. It holds more than any
//! other client, and must be served whole.

use anyhow::{Context, Result, ensure};
use api_proto::etcd::etcdserverpb::{RangeResponse, WatchCreateRequest, WatchResponse};
use futures::future::{try_join, try_join_all};
use prost::Message;
use tests_e2e::Client;

use super::target::Target;
use crate::memory::api::{self, Api};
use crate::memory::clients::{Clients, User};
use crate::memory::grpc_verbs;
use crate::memory::masters::{Masters, STORE_BUDGET};
use crate::memory::stream::Stream;

/// All keys of the client are below this.
const ROOT: &str = "large";
/// Kubernetes' own resources and some custom ones. Each has a prefix and a watch.
const RESOURCES: usize = 100;
/// Large values fill the store with little processor time.
const VALUE_BYTES: usize = 50_000;
/// All resources together then have kube-apiserver's default limit of 200 writes in flight.
const WRITES_PER_RESOURCE: usize = 2;
/// A transaction of this many values is within etcd's size limit.
const TXN_KEYS: usize = 20;

fn prefix(resource: usize) -> String {
    format!("{ROOT}/{resource}")
}

async fn keys_per_resource(masters: &Masters) -> Result<usize> {
    Ok(masters.gauge(STORE_BUDGET).await? as usize / 2 / VALUE_BYTES / RESOURCES)
}

/// Writes the client's keys. They also leave the other accidents less memory to fill.
pub(super) async fn fill_half_of_store(masters: &Masters, clients: &Clients<'_>) -> Result<()> {
    let count = RESOURCES * keys_per_resource(masters).await?;
    let keys: Vec<_> = (0..count)
        .map(|index| format!("/{}/{}", prefix(index % RESOURCES), index / RESOURCES))
        .collect();
    for batch in keys.chunks(TXN_KEYS) {
        clients.require(&grpc_verbs::put_keys(batch.to_vec(), VALUE_BYTES, 0)).await?;
    }
    Ok(())
}

/// On one connection, the client lists all resources at once. Then it watches and rewrites them,
/// while it lists all keys in one call.
pub(super) async fn list_watch_and_write(target: &Target<'_>) -> Result<()> {
    let count = keys_per_resource(target.masters).await?;
    let client = target.dial(User::Admin, Api::Etcd).await?;
    let prefixes: Vec<_> = (0..RESOURCES).map(prefix).collect();

    try_join_all(prefixes.iter().map(|prefix| list(&client, prefix, count))).await?;
    let rewrites = try_join_all(prefixes.iter().map(|prefix| watch_and_write(&client, prefix)));
    try_join(rewrites, list(&client, ROOT, RESOURCES * count)).await?;
    target.observe().await
}

async fn list(client: &Client, prefix: &str, count: usize) -> Result<()> {
    let message = async { Stream::open(client, &Api::Etcd.list(prefix)).await?.next().await };
    let listed =
        RangeResponse::decode(message.await.context("the large client's list")?)?.kvs.len();
    ensure!(listed == count, "the large client's list has {listed} of {count} keys");
    Ok(())
}

async fn watch_and_write(client: &Client, prefix: &str) -> Result<()> {
    let (key, range_end) = api::key_range(prefix);
    let watch =
        api::etcd_watch(WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() });
    let mut events = Stream::watch(client, &watch).await.context("the large client's new watch")?;

    let write = async |number: usize| {
        let call = Api::Etcd.write(prefix, &number.to_string(), "w".repeat(VALUE_BYTES));
        call.require(client).await.context("the large client")
    };
    let receive = async {
        let mut count = 0;
        while count < WRITES_PER_RESOURCE {
            let message = events.next_of_watch().await.context("the large client's watch")?;
            count += WatchResponse::decode(message)?.events.len();
        }
        Ok(())
    };
    try_join(try_join_all((0..WRITES_PER_RESOURCE).map(write)), receive).await.map(drop)
}
