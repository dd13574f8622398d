//! The clients of the Rust library. `tests/clients/probes` has the same for Go and Python.

use anyhow::Result;
use api_client::{Client, Config, Freshness};
use tokio::time::sleep;

use super::client_group::ClientGroup;
use super::{MASTERS, PAUSE};

/// Long, so that no renewal finds the fault for a waiter, and a busy machine ends no session.
const SESSION_TTL_S: i64 = 60;

/// Starts as many clients of each kind as there are masters. Each has its own connection, and
/// begins at a random master.
pub(super) fn start(config: &Config, locks: &str) -> Result<ClientGroup> {
    let mut group = ClientGroup::default();
    let ClientGroup { tasks: clients, successes } = &mut group;
    let reporter = |name: String| {
        let successes = successes.clone();
        successes.record(&name);
        move || successes.record(&name)
    };
    for number in 0..MASTERS {
        let connect = || config.connect();
        clients.spawn(put(connect()?, reporter(format!("Rust library: a call#{number}"))));
        clients.spawn(list(connect()?, reporter(format!("Rust library: a list#{number}"))));
        clients.spawn(watch(connect()?, reporter(format!("Rust library: a watch#{number}"))));
        // They share a name, so the wait is how long the lock has had no working holder.
        let report = reporter("Rust library: a lock's waiter".to_owned());
        clients.spawn(lock(connect()?, format!("{locks}/rust"), report));
    }
    Ok(group)
}

async fn put(client: Client, report: impl Fn()) -> Result<()> {
    loop {
        client.put("/probe", "").await?;
        report();
        sleep(PAUSE).await;
    }
}

async fn list(client: Client, report: impl Fn()) -> Result<()> {
    loop {
        client.list("/tick", Freshness::Linearizable).collect().await?;
        report();
        sleep(PAUSE).await;
    }
}

async fn watch(client: Client, report: impl Fn()) -> Result<()> {
    let mut ticks = client.watch("/tick", None);
    loop {
        if !ticks.next().await?.is_empty() {
            report();
        }
    }
}

async fn lock(client: Client, name: String, report: impl Fn()) -> Result<()> {
    let session = client.session(SESSION_TTL_S).await?;
    loop {
        let lock = session.lock(&name).await?;
        report();
        sleep(PAUSE).await;
        lock.release().await?;
    }
}
