//! One control plane, and the measurements of it: the same for all, in the same order.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tests_e2e::Client;

use super::args::Args;
use super::binding::{self, pod_spec};
use super::load::{Meter, load, wait_for};
use super::stages::Stages;
use super::{custom, tenant, watches};
use crate::usage;

const PODS: &str = "/api/v1/namespaces/default/pods";
const POD_TYPE: &str = r#""apiVersion":"v1","kind":"Pod""#;

/// The number of lists, of which the fastest counts.
const LISTS: usize = 5;

/// The JSON of an object to create.
pub(super) fn object(type_fields: &str, name: &str, shard: usize, spec: &str) -> String {
    let metadata = format!(r#"{{"name":"{name}","labels":{{"app":"bench","shard":"{shard}"}}}}"#);
    format!(r#"{{{type_fields},"metadata":{metadata},"spec":{spec}}}"#)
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
        let mut create = self.creates(PODS, POD_TYPE, args.pods).await.context("create")?;
        if let Some((before, after)) = before.zip(self.stages().await?) {
            create["stages_us"] = after.since(&before, args.pods).into();
        }
        self.print("create", &create);
        let get = self.gets(PODS, args.pods, args.gets).await.context("get")?;
        self.print("get", &get);
        let list = self.lists().await.context("list")?;
        self.print("list", &list);
        let loaded = self.memory()?;
        self.print("memory", &loaded);
        let mut measured = json!({
            "ready_s": (self.ready_s * 10.0).round() / 10.0,
            "create": create, "get": get, "list": list, "idle_mb": idle, "loaded_mb": loaded, "idle": at_rest,
        });
        measured["tenant"] = self.as_tenant().await.context("tenant")?;
        self.print("tenant", &measured["tenant"]);
        if args.watchers > 0 {
            let watched = watches::measure(
                &self.clients,
                &self.pids(),
                args.watchers,
                args.workers,
                args.watched,
            )
            .await?;
            self.print("watch", &watched);
            measured["watch"] = watched;
        }
        if args.deployed > 0 {
            let bound =
                binding::on_bare_nodes(&self.clients[0], &self.pids(), args.deployed).await?;
            self.print("Deployment to bound", &bound);
            measured["bound"] = bound;
        }
        custom::define(&self.clients[0]).await?;
        self.wait_until_served(custom::OBJECTS).await?;
        measured["create_custom"] =
            self.creates(custom::OBJECTS, custom::TYPE, args.pods.div_ceil(2)).await?;
        self.print("create custom objects", &measured["create_custom"]);
        if args.definitions > 0 {
            measured["definitions"] =
                custom::define_many(&self.clients, &self.pids(), args.definitions).await?;
            measured["definitions"]["mb"] = self.memory()?["largest"].take();
        }
        Ok(measured)
    }

    /// A quarter of the creates and gets, by a user whom RBAC, flow control and a quota bind.
    async fn as_tenant(&self) -> Result<Value> {
        let clients = tenant::clients(&self.clients).await?;
        let tenant = MeasuredApi { clients, servers: self.servers.clone(), ..*self };
        let (pods, gets) = (self.args.pods.div_ceil(4), self.args.gets.div_ceil(4));
        let create = tenant.creates(tenant::PODS, POD_TYPE, pods).await?;
        Ok(json!({"create": create, "get": tenant.gets(tenant::PODS, pods, gets).await?}))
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

    /// Creates objects that no scheduler binds, so that only the API has work to do.
    async fn creates(
        &self,
        path: &'static str,
        type_fields: &'static str,
        count: usize,
    ) -> Result<Value> {
        let spec = pod_spec("nobody").to_string();
        load(&self.clients, &self.pids(), self.args.workers, count, move |client, number| {
            let body = object(type_fields, &format!("pod-{number}"), number % 100, &spec);
            async move { client.post_bytes(path, body.into()).await?.ok() }
        })
        .await
    }

    async fn gets(&self, path: &'static str, pods: usize, count: usize) -> Result<Value> {
        load(
            &self.clients,
            &self.pids(),
            self.args.workers,
            count,
            move |client, number| async move {
                client.get(&format!("{path}/pod-{}", number % pods)).await?.ok()
            },
        )
        .await
    }

    /// Lists all pods in one answer.
    async fn lists(&self) -> Result<Value> {
        let mut fastest = f64::MAX;
        let mut bytes = 0;
        let memory = || usage::of(&self.pids()).map(|usage| usage.memory_bytes);
        let (before, mut growth) = (memory()?, 0);
        let meter = Meter::start(&self.pids())?;
        for _ in 0..LISTS {
            let begun = Instant::now();
            let reply = self.clients[0].get(PODS).await?;
            reply.ok()?;
            fastest = fastest.min(begun.elapsed().as_secs_f64());
            bytes = reply.body.len();
            growth = growth.max(memory()?.saturating_sub(before));
        }
        let cpu_us = meter.stop(LISTS)?["cpu_us"].clone();
        let seconds = (fastest * 1e3).round() / 1e3;
        Ok(
            json!({"seconds": seconds, "mb": bytes / 1_000_000, "cpu_us": cpu_us, "memory_growth_mb": growth / 1_000_000}),
        )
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
