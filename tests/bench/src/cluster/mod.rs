//! Benchmarks of a large cluster whose nodes are objects without agents.

mod calls;
mod nodes;
mod pods;
pub mod scale;
pub mod schedule;

use anyhow::Result;
use serde_json::Value;
use tests_e2e::{Client, Cluster};

use crate::api::load::{STALL_LIMIT, load, wait_for};
use crate::usage;

/// Connections to a control plane: two to each of three masters.
const CONNECTIONS: usize = 6;
/// Requests in flight while objects are created.
const WORKERS: usize = 64;

/// A control plane that is measured.
struct ControlPlane {
    clients: Vec<Client>,
    pids: Vec<i32>,
}

impl ControlPlane {
    async fn of(cluster: &Cluster) -> Result<Self> {
        let mut clients = Vec::new();
        for number in 0..CONNECTIONS {
            clients.push(cluster.client(number % cluster.masters()).await?);
        }
        let pids = (1..=cluster.masters())
            .map(|number| cluster.pid(&format!("m{number}")))
            .collect::<Result<_>>()?;
        Ok(Self { clients, pids })
    }

    /// Posts numbered objects.
    async fn create(
        &self,
        path: &'static str,
        count: usize,
        object: impl Fn(usize) -> Value + Copy + Send + 'static,
    ) -> Result<()> {
        let post = move |client: Client, number| {
            let object = object(number);
            async move { client.post(path, &object).await?.ok() }
        };
        load(&self.clients, &self.pids, WORKERS, count, post).await.map(drop)
    }

    /// Resident megabytes of the largest process, and of all.
    fn megabytes(&self) -> Result<(u64, u64)> {
        let each: Vec<u64> = self
            .pids
            .iter()
            .map(|pid| Ok(usage::of(&[*pid])?.memory_bytes >> 20))
            .collect::<Result<_>>()?;
        Ok((each.iter().copied().max().unwrap_or(0), each.iter().sum()))
    }
}
