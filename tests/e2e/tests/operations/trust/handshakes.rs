//! TLS between this build and the previous release takes no extra round trip.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use tests_e2e::Cluster;
use tests_e2e::build::Build;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::sync::mpsc;

/// The headers of the record and the message, and a version, come before a ServerHello's random.
const RANDOM_AT: usize = 11;
/// How the random of a HelloRetryRequest begins (RFC 8446, 4.1.3).
const RETRY: [u8; 8] = *b"\xcf\x21\xad\x74\xe5\x9a\x61\x11";

/// Passes a connection on to a master, and reports whether that asks for another ClientHello.
async fn relay(
    mut client: TcpStream,
    master: SocketAddr,
    retries: mpsc::UnboundedSender<bool>,
) -> Result<()> {
    let mut master = TcpStream::connect(master).await?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_master, mut to_master) = master.split();
    let answers = async {
        let mut head = [0; RANDOM_AT + RETRY.len()];
        from_master.read_exact(&mut head).await?;
        retries.send(head.ends_with(&RETRY)).map_err(std::io::Error::other)?;
        to_client.write_all(&head).await?;
        tokio::io::copy(&mut from_master, &mut to_client).await
    };
    tokio::try_join!(tokio::io::copy(&mut from_client, &mut to_master), answers)?;
    Ok(())
}

/// For each connection of a command to the master, whether its handshake was retried. Commands
/// connect as agents do.
async fn retries(client: &Build, cluster: &Cluster) -> Result<Vec<bool>> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let server = format!("--server={}", listener.local_addr()?);
    let master = cluster.api(0);
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let relays = tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(relay(socket, master, sender.clone()));
        }
    });

    let mut command = Command::new(&client.binary);
    command
        .args(["cluster", "status", &server])
        .env("KUBECONFIG", cluster.dir().join("kubeconfig"));
    let output = command.output().await?;
    relays.abort();
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(std::iter::from_fn(|| receiver.try_recv().ok()).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_handshake_with_the_previous_release_is_retried() -> Result<()> {
    let builds: Vec<_> = Build::previous_release().into_iter().chain([Build::current()]).collect();
    for master in &builds {
        let cluster = Cluster::started_by(&master.binary, 1, 0, &[])?;
        for client in &builds {
            let retries = retries(client, &cluster).await?;
            let is_direct = !retries.is_empty() && !retries.contains(&true);
            ensure!(is_direct, "{client:?} to {master:?}: {retries:?}");
        }
    }
    Ok(())
}
