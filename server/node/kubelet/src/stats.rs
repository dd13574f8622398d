//! Usage of processor, memory and disk: for eviction, `/stats/summary` and `/metrics/resource`.

use std::collections::HashMap;
use std::fmt::Write;
use std::time::Duration;

use anyhow::Result;
use api_json::{Value, json};
use api_kinds::path::{has, integer, items, text};
use api_kinds::time::{parse, rfc3339, rfc3339_micro};
use server_pod_planner::policy::eviction::StorageUsage;

use crate::cluster::uid;
use crate::context::Context;
use crate::cri::{ContainerStats, number};
use crate::host::clock::now_us;
use crate::host::{files, machine};
use crate::pod_table::PodHandle;

/// A rate is taken over this time at least, however often clients ask: shorter spans are mostly noise.
const RATE_SPAN_MIN_US: i64 = 1_000_000;
/// And over this time at most: a little more than the period of autoscalers, whose requests then need no sample of their own.
const RATE_SPAN_MAX_US: i64 = 20_000_000;
/// The key of the node's own sample.
const NODE: &str = "";

/// The statistics of containers, by id.
pub type Containers = HashMap<String, ContainerStats>;

/// Turns counters of processor time into rates.
#[derive(Default)]
pub struct Sampler(HashMap<String, Sample>);

struct Sample {
    at_us: i64,
    used_ns: i64,
    nano_cores: i64,
    /// The time that the rate is the mean of.
    span_us: i64,
}

impl Sampler {
    /// The Summary, with the rates of the last seconds. Nothing is sampled while nobody asks, so a request after a pause
    /// takes two samples.
    pub async fn recent_summary(&mut self, context: &Context) -> Result<Value> {
        if !self.0.get(NODE).is_some_and(|last| (0..=RATE_SPAN_MAX_US).contains(&(now_us() - last.at_us))) {
            self.summary(context, &context.runtime.stats().await?);
            tokio::time::sleep(Duration::from_micros(RATE_SPAN_MIN_US.unsigned_abs())).await;
        }
        Ok(self.summary(context, &context.runtime.stats().await?))
    }

    /// The kubelet's Summary.
    pub fn summary(&mut self, context: &Context, containers: &Containers) -> Value {
        self.0.retain(|id, _| id == NODE || containers.contains_key(id));
        let pods: Vec<_> = context.pods.active().iter().map(|handle| self.pod(handle, containers)).collect();
        let (memory, (bytes, inodes), time) =
            (machine::memory(), machine::disk(&context.flags.root_dir), rfc3339(now_us()));
        json!({"pods": pods, "node": {
            "nodeName": context.name,
            "startTime": rfc3339(machine::booted_us()),
            "cpu": self.cpu(NODE, machine::booted_us(), now_us(), machine::cpu_used_ns()),
            "memory": {"time": time, "availableBytes": memory.available, "usageBytes": memory.used(), "workingSetBytes": memory.used()},
            "fs": {"time": time, "capacityBytes": bytes.capacity, "availableBytes": bytes.available, "usedBytes": bytes.used(),
                "inodes": inodes.capacity, "inodesFree": inodes.available},
        }})
    }

    fn pod(&mut self, handle: &PodHandle, stats: &Containers) -> Value {
        let (pod, report, time, mut containers) = (handle.pod(), handle.report(), rfc3339(now_us()), Vec::new());
        for instance in report.observed.instances.iter().filter(|instance| instance.alive()) {
            let Some(stats @ ContainerStats { cpu: Some(cpu), memory: Some(memory), .. }) = stats.get(&instance.id)
            else {
                continue;
            };
            containers.push(json!({
                "name": instance.name,
                "startTime": rfc3339(instance.started_us),
                "cpu": self.cpu(&instance.id, instance.started_us, cpu.timestamp / 1000, number(cpu.usage_core_nano_seconds)),
                "memory": {"time": time, "usageBytes": number(memory.usage_bytes), "rssBytes": number(memory.rss_bytes),
                    "workingSetBytes": stats.working_set_bytes()},
                "rootfs": {"time": time, "usedBytes": stats.layer_bytes()},
            }));
        }
        let sum = |part: &str, field| containers.iter().map(|container| integer(&container[part], field)).sum::<i64>();
        json!({
            "podRef": {"namespace": pod["metadata"]["namespace"], "name": pod["metadata"]["name"], "uid": uid(&pod)},
            "startTime": report.status["startTime"],
            "cpu": {"time": time, "usageNanoCores": sum("cpu", "usageNanoCores"), "usageCoreNanoSeconds": sum("cpu", "usageCoreNanoSeconds")},
            "memory": {"time": time, "usageBytes": sum("memory", "usageBytes"), "workingSetBytes": sum("memory", "workingSetBytes")},
            "containers": containers,
            "volume": handle.volume_stats.lock().values().cloned().collect::<Value>(),
        })
    }

    fn cpu(&mut self, id: &str, started_us: i64, at_us: i64, used_ns: i64) -> Value {
        let last =
            self.0.entry(id.to_owned()).or_insert(Sample { at_us: started_us, used_ns: 0, nano_cores: 0, span_us: 0 });
        let span_us = at_us - last.at_us;
        if span_us.abs() >= RATE_SPAN_MIN_US {
            let nano_cores = (used_ns - last.used_ns) as f64 * 1e6 / span_us as f64;
            *last = Sample { at_us, used_ns, nano_cores: nano_cores.max(0.0) as i64, span_us: span_us.abs() };
        }
        json!({"time": rfc3339_micro(at_us), "usageNanoCores": last.nano_cores, "usageCoreNanoSeconds": used_ns,
            "windowMilliseconds": last.span_us / 1000})
    }
}

/// A Summary in Prometheus' text format, as metrics-server reads it.
pub fn resource_metrics(summary: &Value) -> String {
    let (mut pods, mut containers, mut output) = (Vec::new(), Vec::new(), String::new());
    for pod in items(summary, "pods") {
        let labels = format!("namespace={},pod={}", pod["podRef"]["namespace"], pod["podRef"]["name"]);
        containers
            .extend(items(pod, "containers").iter().map(|c| (format!("{{container={},{labels}}}", c["name"]), c)));
        pods.push((format!("{{{labels}}}"), pod));
    }
    let mut family = |name: &str, kind: &str, rows: &[(String, &Value)], value: fn(&Value) -> f64| {
        let _ = writeln!(output, "# TYPE {name} {kind}");
        for (labels, stats) in rows {
            let _ = writeln!(
                output,
                "{name}{labels} {} {}",
                value(stats),
                parse(text(&stats["cpu"], "time")).unwrap_or(0) / 1000
            );
        }
    };
    family("container_start_time_seconds", "gauge", &containers, |s| {
        parse(text(s, "startTime")).unwrap_or(0) as f64 / 1e6
    });
    for (scope, rows) in [("container", containers), ("pod", pods), ("node", vec![(String::new(), &summary["node"])])] {
        family(&format!("{scope}_cpu_usage_seconds_total"), "counter", &rows, |s| {
            integer(&s["cpu"], "usageCoreNanoSeconds") as f64 / 1e9
        });
        family(&format!("{scope}_memory_working_set_bytes"), "gauge", &rows, |s| {
            integer(&s["memory"], "workingSetBytes") as f64
        });
    }
    output
}

/// Measures a pod's emptyDirs on disk, its logs and its writable layers.
pub async fn storage(context: &Context, handle: &PodHandle, stats: &Containers) -> Result<StorageUsage> {
    let (pod, mut usage) = (handle.pod(), StorageUsage::default());
    for instance in &handle.report().observed.instances {
        usage
            .containers
            .entry(instance.name.clone())
            .or_insert(stats.get(&instance.id).map_or(0, ContainerStats::layer_bytes));
    }
    let dirs = context.dirs(&pod);
    let measure = move || {
        usage.containers.iter_mut().for_each(|(name, bytes)| *bytes += files::disk_usage(&dirs.logs.join(name)));
        let on_disk = items(&pod["spec"], "volumes")
            .iter()
            .filter(|v| has(v, "emptyDir") && text(&v["emptyDir"], "medium").is_empty());
        usage.volumes = on_disk
            .map(|v| text(v, "name"))
            .map(|name| (name.to_owned(), files::disk_usage(&dirs.own_volume("empty-dir", name))))
            .collect();
        usage
    };
    Ok(tokio::task::spawn_blocking(measure).await?)
}
