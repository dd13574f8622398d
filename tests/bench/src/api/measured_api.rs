//! One control plane, and the measurements of it: the same for all, in the same order.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tests_e2e::Client;

use super::args::Args;
use super::binding::{self, pod_spec};
use super::custom;
use super::load::{load, wait_for};
use super::stages::Stages;
use crate::usage;

pub(crate) const PODS: &str = "/api/v1/namespaces/default/pods";
pub(crate) const POD_TYPE: &str = r#""apiVersion":"v1","kind":"Pod""#;

/// Enough lists for memory that is not reused to show.
const LISTS: usize = 5;

/// Creates objects with a pod's spec that no scheduler binds, so that only the API has work to do.
///
/// # Errors
/// When a request fails.
pub(crate) async fn create_objects(
    clients: &[Client],
    workers: usize,
    path: &'static str,
    type_fields: &'static str,
    count: usize,
) -> Result<()> {
    let spec = pod_spec("nobody").to_string();
    let create = move |client: Client, number: usize| {
        let labels = format!(r#"{{"app":"bench","shard":"{}"}}"#, number % 100);
        let metadata = format!(r#"{{"name":"pod-{number}","labels":{labels}}}"#);
        let body = format!(r#"{{{type_fields},"metadata":{metadata},"spec":{spec}}}"#);
        async move { client.post_bytes(path, body.into()).await?.ok() }
    };
    load(clients, &[], workers, count, create).await.map(drop)
}

/// A control plane that is measured.
pub(super) struct MeasuredApi<'a> {
    pub(super) name: &'static str,
    pub(super) clients: Vec<Client>,
    /// The servers' processes by name; those that answer the API come first.
    pub(super) servers: Vec<(String, i32)>,
    /// From the start of the first process until all serve.
    pub(super) ready_s: f64,
    pub(super) args: &'a Args,
}

impl MeasuredApi<'_> {
    /// Measures everything.
    ///
    /// # Errors
    /// When an answer is an error.
    pub(super) async fn measure(&self) -> Result<Value> {
        let args = self.args;
        // Pods are refused until the namespace has its ServiceAccount.
        self.wait_until_served("/api/v1/namespaces/default/serviceaccounts/default").await?;
        let idle = self.memory()?;
        let at_rest = self.at_rest().await?;
        let before = self.stages().await?;
        create_objects(&self.clients, args.workers, PODS, POD_TYPE, args.pods).await?;
        let stages = before.zip(self.stages().await?);
        let stages_us = stages.map(|(before, after)| after.since(&before, args.pods));
        let list_growth_mb = self.list_growth_mb().await.context("list")?;
        let loaded = self.memory()?;
        self.print("memory", &loaded);
        let mut measured = json!({
            "ready_s": (self.ready_s * 10.0).round() / 10.0, "idle": at_rest, "stages_us": stages_us,
            "idle_mb": idle, "loaded_mb": loaded, "list_growth_mb": list_growth_mb,
        });
        if args.deployed > 0 {
            let bound =
                binding::on_bare_nodes(&self.clients[0], &self.pids(), args.deployed).await?;
            self.print("Deployment to bound", &bound);
            measured["bound"] = bound;
        }
        if args.definitions > 0 {
            measured["definitions"] =
                custom::define_many(&self.clients, &self.pids(), args.definitions).await?;
            measured["definitions"]["mb"] = self.memory()?["largest"].take();
        }
        Ok(measured)
    }

    /// Trireme's stages so far. The first clients are connected to one master each.
    async fn stages(&self) -> Result<Option<Stages>> {
        let masters = self.clients.get(..self.servers.len()).filter(|_| self.name == "trireme");
        let Some(masters) = masters else { return Ok(None) };
        Stages::read(masters, &self.pids()).await.map(Some)
    }

    fn print(&self, what: &str, value: &Value) {
        println!("{}: {what} {value}", self.name);
    }

    fn pids(&self) -> Vec<i32> {
        self.servers.iter().map(|(_, pid)| *pid).collect()
    }

    async fn wait_until_served(&self, path: &str) -> Result<()> {
        let served = tokio::time::timeout(
            Duration::from_secs(30),
            wait_for(&self.clients[0], path, |_| true),
        );
        served.await.with_context(|| format!("no {path} after 30 s"))?
    }

    /// How far the servers' memory grows while they answer lists of all pods.
    async fn list_growth_mb(&self) -> Result<u64> {
        let memory = || usage::of(&self.pids()).map(|usage| usage.memory_bytes);
        let before = memory()?;
        let mut growth = 0;
        for _ in 0..LISTS {
            self.clients[0].get(PODS).await?.ok()?;
            growth = growth.max(memory()?.saturating_sub(before));
        }
        Ok(growth / 1_000_000)
    }

    /// What the servers use while nobody calls them, after they have had as long to settle.
    async fn at_rest(&self) -> Result<Value> {
        let time = Duration::from_secs(self.args.idle_seconds);
        if time.is_zero() {
            return Ok(Value::Null);
        }
        tokio::time::sleep(time).await;
        let before = usage::scheduled(&self.pids())?;
        tokio::time::sleep(time).await;
        let used = usage::scheduled(&self.pids())?.since(before);
        let per_second = used.switches / self.args.idle_seconds;
        Ok(
            json!({"cpu_percent": used.cpu.div_duration_f64(time) * 100.0, "switches_per_second": per_second}),
        )
    }

    /// Resident memory in MB: of each process, of the largest that answers the API, and of all
    /// together.
    fn memory(&self) -> Result<Value> {
        let mut each = serde_json::Map::new();
        let (mut sum, mut largest) = (0, 0);
        for (name, pid) in &self.servers {
            let mb = usage::of(&[*pid])?.memory_bytes / 1_000_000;
            each.insert(name.clone(), mb.into());
            sum += mb;
            if !name.starts_with("etcd") {
                largest = largest.max(mb);
            }
        }
        Ok(json!({"each": each, "largest": largest, "sum": sum}))
    }
}
