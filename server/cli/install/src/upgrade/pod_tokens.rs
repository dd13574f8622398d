//! The check before keys are retired: which nodes still run pods with tokens of an older key.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use api_kube::Client;
use api_types::View;
use api_types::core::{NodeList, PodList};
use futures::{StreamExt, stream};
use tokio::time::{Instant, sleep, timeout};
use trireme_process::say;

/// Nodes look for a new key every 10 s.
const RENEWAL_LIMIT: Duration = Duration::from_secs(60);
/// How long a program may go on using a token after its file is replaced. client-go reads the file
/// once a minute, and not after a 401.
const READ_INTERVAL: Duration = Duration::from_secs(60);
/// The timeout for one node's answer, through a master.
const NODE_LIMIT: Duration = Duration::from_secs(5);
/// How often the late nodes are polled.
const POLL: Duration = Duration::from_secs(1);
/// Requests to nodes at a time: far below what flow control allows.
const PARALLEL_REQUESTS: usize = 32;

/// Waits until the tokens of all running pods are signed by the active key. Returns the nodes that
/// have not shown that in time.
pub(super) async fn late_nodes(client: &Client) -> Result<BTreeSet<String>> {
    let key = client.get("/trireme/signing-key").await.context("asking for the signing key")?;
    let active = key.as_str().unwrap_or_default();
    let nodes = NodeList::from_json(client.get("/api/v1/nodes").await?);
    let mut late: BTreeSet<String> =
        nodes.items().iter().map(|node| node.metadata().name().to_owned()).collect();

    let rounds = async {
        let begun = Instant::now();
        let mut is_announced = false;
        loop {
            let ask = async |node: String| (has_renewed(client, &node, active).await, node);
            let mut answers =
                stream::iter(late.clone()).map(ask).buffer_unordered(PARALLEL_REQUESTS);
            while let Some((is_done, node)) = answers.next().await {
                if is_done {
                    late.remove(&node);
                }
            }

            if late.is_empty() {
                return;
            }
            if !is_announced && begun.elapsed() > POLL {
                say!("  wait until {} nodes have renewed their pods' tokens", late.len());
                is_announced = true;
            }
            sleep(POLL).await;
        }
    };
    // After a timeout, `late` has the nodes that are left.
    let _ = timeout(RENEWAL_LIMIT, Box::pin(rounds)).await;
    Ok(late)
}

/// Waits until programs have read the tokens that their nodes have renewed. Nodes do not tell when
/// they did that, so the whole interval must pass.
pub(super) async fn wait_for_readers(client: &Client) -> Result<()> {
    if has_pods(client, "spec.nodeName!=").await? {
        say!("  wait a minute, until programs in pods have read their new tokens");
        sleep(READ_INTERVAL).await;
    }
    Ok(())
}

/// Whether a field selector matches a pod that has not ended.
async fn has_pods(client: &Client, selector: &str) -> Result<bool> {
    let running = "status.phase!=Succeeded,status.phase!=Failed";
    let path = format!("/api/v1/pods?limit=1&fieldSelector={selector},{running}");
    Ok(!PodList::of(&client.get(&path).await.context("listing pods")?).items().is_empty())
}

async fn has_renewed(client: &Client, node: &str, active: &str) -> bool {
    let path = format!("/api/v1/nodes/{node}/proxy/trireme/token-keys");
    if let Ok(Ok(answer)) = timeout(NODE_LIMIT, client.get(&path)).await
        && let Some(ids) = answer.as_array()
    {
        return ids.iter().all(|id| id == active);
    }

    // The node is down, or runs a kubelet. That matters only if it has pods.
    has_pods(client, &format!("spec.nodeName={node}")).await.is_ok_and(|has_pods| !has_pods)
}
