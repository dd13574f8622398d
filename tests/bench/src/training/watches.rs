//! Many watchers of one resource during many writes to it.

use std::time::Duration;

use anyhow::{Context, Result};
use tests_e2e::Client;

use crate::api::load::load;

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// The longest time between two events of a watcher: after that it counts as cut off.
const EVENT_LIMIT: Duration = Duration::from_secs(60);

/// Creates `writes` ConfigMaps from `writers` workers, until all `watchers` have received all
/// events.
///
/// # Errors
/// When a write or the opening of a watch fails. A watcher may be cut off.
pub(super) async fn fan_out(
    clients: &[Client],
    watchers: usize,
    writers: usize,
    writes: usize,
) -> Result<()> {
    let list = clients[0].get(&format!("{CONFIG_MAPS}?limit=1")).await?.success()?;
    let revision = list["metadata"]["resourceVersion"]
        .as_str()
        .context("a list without a revision")?
        .to_owned();
    let mut watching = Vec::new();
    for number in 0..watchers {
        let path = format!("{CONFIG_MAPS}?watch=true&resourceVersion={revision}");
        let mut watch = clients[number % clients.len()].watch(&path).await?;
        watching.push(tokio::spawn(async move {
            let mut seen = 0;
            while seen < writes {
                match tokio::time::timeout(EVENT_LIMIT, watch.skip()).await {
                    Ok(Ok(Some(events))) => seen += events,
                    _ => break,
                }
            }
        }));
    }
    load(clients, &[], writers, writes, |client, number| async move {
        let body = format!(
            "{{\"apiVersion\":\"v1\",\"kind\":\"ConfigMap\",\"metadata\":{{\"name\":\"watched-{number}\"}},\
             \"data\":{{\"key\":\"{number}\"}}}}"
        );
        client.post_bytes(CONFIG_MAPS, body.into()).await?.ok()
    })
    .await?;
    for watcher in watching {
        watcher.await?;
    }
    Ok(())
}
