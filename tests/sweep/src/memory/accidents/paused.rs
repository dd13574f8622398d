//! A paused client: it has many watches, and stops reading its socket, as under `docker pause`.

use std::net::Ipv4Addr;

use anyhow::{Context, Result, bail};
use futures::future::try_join_all;
use tests_e2e::Client;
use tokio::net::{TcpListener, TcpStream};

use super::target::{NAMESPACE, Target};
use crate::memory::api::Api;
use crate::memory::clients::User;
use crate::memory::stream::Stream;

/// The unread events are the product of these three: 400 MB, more than the smallest master has.
const WATCHES: usize = 200;
const WRITES: usize = 20;
const VALUE_BYTES: usize = 100_000;

pub(super) async fn pause_watcher(target: &Target<'_>, api: Api) -> Result<()> {
    // The client's connection runs through a relay, which stops copying once the watches are open.
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let mut to_master = TcpStream::connect(target.masters.address(target.master, api)).await?;
    let relay = async {
        tokio::io::copy_bidirectional(&mut listener.accept().await?.0, &mut to_master).await
    };
    let open_watches = async {
        let client =
            Client::connect(listener.local_addr()?, target.clients.credentials(User::Admin))
                .await?;
        let watch = api.watch(NAMESPACE, "paused");
        try_join_all((0..WATCHES).map(|_| Stream::watch(&client, &watch))).await
    };
    tokio::select! {
        result = relay => bail!("the client lost its connection before it was paused: {result:?}"),
        watches = open_watches => watches.context("the client's watches before it was paused")?,
    };

    let writer = target.dial(User::Admin, api).await?;
    for number in 0..WRITES {
        let write = api.write(NAMESPACE, "paused", number.to_string() + &"x".repeat(VALUE_BYTES));
        write.require(&writer).await.context("the writer of what the paused client watches")?;
    }
    target.observe().await
}
