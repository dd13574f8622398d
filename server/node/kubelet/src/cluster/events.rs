//! The event recorder: best effort, in the background, with repeats counted in one Event.

use std::collections::HashMap;

use api_json::{Value, json};
use api_kinds::path::text;
use api_kinds::time::rfc3339;
use api_kube::Client;
use server_pod_planner::spec::containers::Container;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::host::clock::now_us;

/// Events that wait, and events that are remembered: enough for the start of a full node.
const CAPACITY: usize = 1024;
/// Repeats that are each written. Later ones are written once in [`REPEAT_PERIOD_US`]: a probe may fail for days.
const BURST: u32 = 25;
const REPEAT_PERIOD_US: i64 = 300_000_000;
/// Characters of a message: it may quote the output of a command.
const MESSAGE_MAX: usize = 1024;

pub struct Recorder(mpsc::Sender<Value>);

/// The recorder of one container's events.
#[derive(Clone, Copy)]
pub struct ContainerEvents<'a> {
    recorder: &'a Recorder,
    pod: &'a Value,
    /// Without one, the events are the pod's.
    container: Option<Container<'a>>,
}

struct Series {
    first_us: i64,
    written_us: i64,
    count: u32,
}

impl Recorder {
    pub fn new(client: Client, node: String, tasks: &mut JoinSet<()>) -> Self {
        let (sender, events) = mpsc::channel(CAPACITY);
        tasks.spawn(write(client, node, events));
        Self(sender)
    }

    pub fn of<'a>(&'a self, pod: &'a Value, container: impl Into<Option<Container<'a>>>) -> ContainerEvents<'a> {
        ContainerEvents { recorder: self, pod, container: container.into() }
    }

    pub fn normal(&self, pod: &Value, reason: &str, message: &str) {
        self.of(pod, None).normal(reason, message);
    }

    pub fn warning(&self, pod: &Value, reason: &str, message: &str) {
        self.of(pod, None).warning(reason, message);
    }
}

impl ContainerEvents<'_> {
    pub fn normal(self, reason: &str, message: &str) {
        self.record("Normal", reason, message);
    }

    pub fn warning(self, reason: &str, message: &str) {
        self.record("Warning", reason, message);
    }

    fn record(self, kind: &str, reason: &str, message: &str) {
        let [namespace, name, uid] = ["namespace", "name", "uid"].map(|field| text(&self.pod["metadata"], field));
        let message: String = message.chars().take(MESSAGE_MAX).collect();
        tracing::debug!(namespace, name, reason, "{message}");
        let mut object = json!({"apiVersion": "v1", "kind": "Pod", "namespace": namespace, "name": name, "uid": uid});
        if let Some(container) = self.container {
            object["fieldPath"] = container.field_path().into();
        }
        let _ = self.recorder.0.try_send(json!({
            "apiVersion": "v1", "kind": "Event", "type": kind, "reason": reason, "message": message, "involvedObject": object,
        }));
    }
}

async fn write(client: Client, node: String, mut events: mpsc::Receiver<Value>) {
    let mut known: HashMap<String, Series> = HashMap::new();
    while let Some(mut event) = events.recv().await {
        if known.len() >= CAPACITY {
            known.clear();
        }
        let now_us = now_us();
        let series = known.entry(event.to_string()).or_insert(Series { first_us: now_us, written_us: 0, count: 0 });
        series.count += 1;
        if series.count > BURST && now_us < series.written_us + REPEAT_PERIOD_US {
            continue;
        }
        series.written_us = now_us;
        let name = format!("{}.{:x}", text(&event["involvedObject"], "name"), series.first_us * 1000);
        let path = format!("/api/v1/namespaces/{}/events", text(&event["involvedObject"], "namespace"));
        event["metadata"] = json!({"name": name});
        event["source"] = json!({"component": "kubelet", "host": node});
        event["firstTimestamp"] = rfc3339(series.first_us).into();
        event["lastTimestamp"] = rfc3339(now_us).into();
        event["count"] = series.count.into();
        if series.count == 1 || client.merge(&format!("{path}/{name}"), &event).await.is_err() {
            let _ = client.create(&path, &event).await;
        }
    }
}
