//! `./x bench api`: the start, the memory and the binding of pods of three masters, against
//! kube-apiserver on three etcd, on the same machine, one after the other.
//!
//! `./x bench figures shapes` times the requests.

mod args;
pub(crate) mod binding;
pub(crate) mod custom;
pub mod history;
pub mod instructions;
pub(crate) mod load;
pub(crate) mod measured_api;
mod stages;
mod table;

use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use serde_json::{Value, json};
use tests_e2e::Cluster;

use crate::peers::{self, Peer};
use measured_api::MeasuredApi;

pub use args::Args;

/// Runs the benchmark and prints its table.
///
/// # Errors
/// When a server does not start or answers with an error.
pub async fn run(args: Args) -> Result<()> {
    let ours = if args.peer_alone {
        Value::Null
    } else {
        trireme(&tests_e2e::cluster::binary(), &args).await?
    };
    let release = match &args.release {
        Some(binary) => trireme(binary, &args).await?,
        None => Value::Null,
    };
    let theirs = match peers::binaries() {
        _ if args.alone => Value::Null,
        Some(bin) => kubernetes(&args, &bin).await?,
        None => {
            println!(
                "no comparison: TRIREME_PEERS names no directory with kube-apiserver and etcd"
            );
            Value::Null
        }
    };
    table::print(&ours, &release, &theirs);
    println!(
        "{}",
        json!({"benchmark": "api", "trireme": ours, "release": release, "kubernetes": theirs})
    );
    Ok(())
}

async fn trireme(binary: &Path, args: &Args) -> Result<Value> {
    let mut measured = {
        let begun = Instant::now();
        let cluster = Cluster::started_by(binary, 3, 0, &[])?;
        measure(&cluster, args, begun.elapsed().as_secs_f64()).await?
    };
    if args.agents > 0 && args.deployed > 0 {
        let cluster = Cluster::started_by(binary, 3, args.agents, &[])?;
        let client = cluster.client(0).await?;
        measured["with_agents"] = binding::on_agents(&client, args.deployed).await?;
    }
    Ok(measured)
}

/// Measures three masters that took so long to start.
async fn measure(cluster: &Cluster, args: &Args, ready_s: f64) -> Result<Value> {
    let mut clients = Vec::new();
    for index in 0..args.connections {
        clients.push(cluster.client(index % 3).await?);
    }
    let servers = ["m1", "m2", "m3"];
    let servers = servers
        .iter()
        .map(|name| Ok(((*name).to_owned(), cluster.pid(name)?)))
        .collect::<Result<_>>()?;
    MeasuredApi { name: "trireme", clients, servers, ready_s, args }.measure().await
}

async fn kubernetes(args: &Args, bin: &Path) -> Result<Value> {
    let begun = Instant::now();
    let mut peer = Peer::start(bin).await?;
    let ready_s = begun.elapsed().as_secs_f64();
    peer.start_managers(bin)?;
    let mut clients = Vec::new();
    for _ in 0..args.connections {
        clients.push(peer.client().await?);
    }
    MeasuredApi { name: "kubernetes", clients, servers: peer.servers(), ready_s, args }
        .measure()
        .await
}
