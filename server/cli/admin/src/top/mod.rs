//! `trireme top`: a live view of the cluster in a terminal, through any master that answers.

mod screen;
mod view;

use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result};
use api_json::Value;
use api_kube::Client;
use api_types::View as _;
use api_types::core::Node;
use futures::future::LocalBoxFuture;
use futures::{Stream, StreamExt, stream};
use trireme_operations::monitoring::cluster::{self, ClusterReport};
use trireme_process::say;

use self::screen::Screen;
use crate::kubeconfig;

/// A master waits up to 1.5 s for the report of a silent one. A refresh that takes longer is late.
const REFRESH_LIMIT: Duration = Duration::from_secs(2);
/// How often the age of a late screen is drawn again.
const AGE_PERIOD: Duration = Duration::from_millis(500);

/// `trireme top`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Where the cluster is and who asks.
    #[command(flatten)]
    access: kubeconfig::KubeconfigArgs,
    /// Print the status once, without colors, and exit.
    #[arg(long)]
    once: bool,
    /// Refresh interval: 1s, or milliseconds.
    #[arg(long, default_value_t = 1000, value_name = "TIME", value_parser = refresh_ms)]
    every_ms: u64,
}

/// Each refresh asks every master, and nobody reads more than ten screens a second.
fn refresh_ms(text: &str) -> Result<u64, String> {
    let ms = api_duration::flag::milliseconds(text).map_err(|error| error.to_string())?;
    if ms >= 100 { Ok(ms) } else { Err("must be at least 100ms".to_owned()) }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct NodeCounts {
    ready: usize,
    all: usize,
}

/// Runs `trireme top`.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let client = Client::new(args.access.options()?)?;
        if args.once {
            let (cluster, nodes) = fetch(&client).await?;
            for line in view::lines(&cluster, nodes) {
                say!("{}", line.plain());
            }
            return Ok(());
        }

        let mut screen = Screen::open()
            .context("a terminal is required; use --once to print the status and exit")?;
        let every = Duration::from_millis(args.every_ms);
        let mut refreshes = pin!(refreshes(&client, every));
        loop {
            tokio::select! {
                Some(fetched) = refreshes.next() => match fetched {
                    Ok((cluster, nodes)) => screen.set_lines(view::lines(&cluster, nodes)),
                    Err(error) => screen.set_error(format!("{error:#}")),
                },
                () = tokio::time::sleep(AGE_PERIOD) => {}
                () = screen.quit() => return Ok(()),
            }
            screen.paint(every + REFRESH_LIMIT)?;
        }
    })
}

/// The cluster's status, at an interval.
fn refreshes(
    client: &Client,
    every: Duration,
) -> impl Stream<Item = Result<(ClusterReport, Option<NodeCounts>)>> {
    let mut tick = tokio::time::interval(every);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    stream::unfold(tick, move |mut tick| async move {
        tick.tick().await;
        Some((fetch(client).await, tick))
    })
}

/// Gets the report, and counts the nodes. Without a leader the nodes are unknown, which must not
/// hold up the report.
async fn fetch(client: &Client) -> Result<(ClusterReport, Option<NodeCounts>)> {
    let report = client.get(cluster::PATH).await.context("getting the cluster's status")?;
    let report = api_json::from_value::<ClusterReport>(report)?;
    let nodes = match report.leader() {
        Some(_) => client.get("/api/v1/nodes").await.ok(),
        None => None,
    };
    Ok((report, nodes.as_ref().map(count)))
}

fn count(list: &Value) -> NodeCounts {
    let items = list["items"].as_array().map(Vec::as_slice).unwrap_or_default();
    let is_ready = |node: &&Value| Node::of(node).is_ready();
    NodeCounts { ready: items.iter().filter(is_ready).count(), all: items.len() }
}
