//! `./x bench transactions`: the masters' CPU time for ten writes in a transaction, beside that for
//! ten calls.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use api_client::v1::write::Write;
use api_client::{Client, Config, v1, write};
use serde_json::json;
use tests_e2e::Cluster;
use tokio::task::JoinSet;

use crate::usage;

/// The writes of one transaction.
const WRITES: usize = 10;
/// Both ways take so many turns at the same writes: the machine's speed changes by the second.
const TURNS: usize = 4;

/// Options.
#[derive(clap::Args)]
pub struct Args {
    /// Transactions for each row.
    #[arg(long, default_value_t = 640)]
    transactions: usize,
    /// The clients of the rows that have more than one.
    #[arg(long, default_value_t = 32)]
    clients: usize,
    /// The size of a ConfigMap's data.
    #[arg(long, default_value_t = 256)]
    bytes: usize,
}

#[derive(Clone, Copy, Debug)]
enum Verb {
    Create,
    Patch,
    Delete,
}

impl Verb {
    fn write(self, name: String, bytes: usize) -> v1::Write {
        let object = |fill: &str| {
            json!({"metadata": {"name": name}, "data": {"a": fill.repeat(bytes)}}).to_string()
        };
        let target = v1::ObjectRef {
            api_version: "v1".to_owned(),
            resource: "configmaps".to_owned(),
            namespace: "default".to_owned(),
            name: name.clone(),
            ..Default::default()
        };
        match self {
            Self::Create => write::create_object(target, object("a")),
            Self::Patch => write::patch_object(target, object("b")),
            Self::Delete => write::delete_object(target),
        }
    }
}

/// # Errors
/// When a write fails.
pub async fn run(args: Args) -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let pids =
        ["m1", "m2", "m3"].map(|name| cluster.pid(name)).into_iter().collect::<Result<Vec<_>>>()?;
    let client = Config::from_kubeconfig(&cluster.dir().join("kubeconfig"))?.connect()?;
    // A new cluster takes transactions once its masters have agreed on their feature level.
    let is_ready = async {
        while client.transact([], []).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), is_ready).await?;

    println!("verb    clients  µs a write: alone  in a transaction  ratio");
    for clients in [1, args.clients] {
        let each = args.transactions.div_ceil(TURNS * clients);
        for verb in [Verb::Create, Verb::Patch, Verb::Delete] {
            let mut cpu = [Duration::ZERO; 2];
            for turn in 0..2 * TURNS {
                let before = usage::of(&pids)?.cpu;
                let mut workers = JoinSet::new();
                for worker in 0..clients {
                    let name = move |number| format!("m-{turn}-{worker}-{number}");
                    let writes = (0..each * WRITES).map(|n| verb.write(name(n), args.bytes));
                    workers.spawn(send(client.clone(), writes.collect(), turn % 2 == 1));
                }
                workers.join_all().await.into_iter().collect::<Result<()>>()?;
                cpu[turn % 2] += usage::of(&pids)?.cpu - before;
            }

            let writes = (TURNS * clients * each * WRITES) as f64;
            let [alone, joined] = cpu.map(|cpu| cpu.as_secs_f64() * 1e6 / writes);
            let verb = format!("{verb:?}");
            let ratio = joined / alone;
            println!("{verb:7} {clients:7} {alone:18.0} {joined:17.0} {ratio:6.2}");
        }
    }
    Ok(())
}

async fn send(client: Client, writes: Vec<v1::Write>, is_joined: bool) -> Result<()> {
    if is_joined {
        for writes in writes.chunks(WRITES) {
            ensure!(client.transact([], writes.to_vec()).await?.succeeded);
        }
        return Ok(());
    }
    for write in writes {
        match write.write {
            Some(Write::Create(create)) => client.create_object(create).await?,
            Some(Write::Patch(patch)) => client.patch_object(patch).await?,
            Some(Write::Delete(delete)) => client.delete_object(delete).await?,
            other => bail!("no verb writes {other:?}"),
        };
    }
    Ok(())
}
