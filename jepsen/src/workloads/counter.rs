//! Counters through `trireme.v1`: each write raises a count, and the Rust client repeats it with
//! its request id, after a failure or beside a slow attempt.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use api_client::{Client, Config, Error, Freshness, v1};
use futures::FutureExt;
use serde_json::{Value, json};

use super::workload::Workload;
use crate::common::history::{Call, End};
use crate::round::{NAMESPACE, Round};

/// Longer than any fault. The last put and the read together end within the time that a round gives
/// its clients.
const DEADLINE: Duration = Duration::from_secs(25);
/// Short, so that most kills meet a put.
const PAUSE: Duration = Duration::from_millis(5);

pub static WORKLOAD: Workload = Workload {
    name: "counter",
    text: "increments of keys and objects without a precondition, retried with request ids at any master",
    clients: 6,
    nodes: 0,
    uses_etcd: false,
    run: |round, number| run(round, number).boxed(),
    finish: None,
};

/// What a client counts with.
enum Counter {
    /// The version of this key.
    Key(String),
    /// The generation of this object. Each patch swaps two values, so each is a change.
    Object(v1::ObjectRef),
}

impl Counter {
    async fn create(client: &Client, number: usize) -> Result<Self> {
        if number.is_multiple_of(2) {
            return Ok(Self::Key(format!("/counters/{number}")));
        }
        let target = v1::ObjectRef {
            api_version: "networking.k8s.io/v1".to_owned(),
            resource: "networkpolicies".to_owned(),
            namespace: NAMESPACE.to_owned(),
            name: format!("counter-{number}"),
            ..v1::ObjectRef::default()
        };
        let object = json!({
            "apiVersion": target.api_version,
            "kind": "NetworkPolicy",
            "metadata": {"name": target.name},
            "spec": {"podSelector": {"matchLabels": {"a": "0", "b": "1"}}},
        });
        let json = object.to_string().into();
        let request = v1::WriteObjectRequest { target: Some(target.clone()), json, options: None };
        client.create_object(request).await?;
        Ok(Self::Object(target))
    }

    async fn increment(&self, client: &Client) -> Result<(), Error> {
        let target = match self {
            Self::Key(key) => return client.put(key.clone(), "").await.map(drop),
            Self::Object(target) => target.clone(),
        };
        let path = |label| format!("/spec/podSelector/matchLabels/{label}");
        let swap = [("a", "c"), ("b", "a"), ("c", "b")]
            .map(|(from, to)| json!({"op": "move", "from": path(from), "path": path(to)}));
        let request = v1::PatchObjectRequest {
            target: Some(target),
            r#type: v1::patch_object_request::Type::Json.into(),
            patch: json!(swap).to_string().into(),
            ..v1::PatchObjectRequest::default()
        };
        client.patch_object(request).await.map(drop)
    }

    async fn read(&self, client: &Client) -> Result<u64> {
        match self {
            Self::Key(key) => {
                let (entry, _) = client.get(key.clone(), Freshness::Linearizable).await?;
                Ok(entry.map_or(0, |entry| entry.version))
            }
            Self::Object(target) => {
                let target = Some(target.clone());
                let request = v1::GetObjectRequest { target, ..v1::GetObjectRequest::default() };
                let found: Value = serde_json::from_slice(&client.get_object(request).await?.json)?;
                Ok(found["metadata"]["generation"].as_u64().context("no generation")? - 1)
            }
        }
    }
}

async fn run(round: Arc<Round>, number: usize) -> Result<()> {
    let masters = round.cluster.masters();
    let mut config = Config::from_kubeconfig(&round.cluster.directory().join("admin/kubeconfig"))?;
    config.options.masters =
        (0..masters).map(|index| round.cluster.site().api(index).to_string()).collect();
    config.options.deadline = DEADLINE;
    let client = config.connect()?;

    let counter = Counter::create(&client, number).await?;
    // The client chooses its masters, so the call names none of them.
    let process = round.recorder.process();
    let call = Call {
        process,
        workload: "counter",
        f: "count",
        key: format!("counter {number}"),
        input: Value::Null,
        master: masters,
    };
    let ticket = round.recorder.invoke(call);

    let mut acknowledged = 0;
    let mut unknown = 0;
    while !round.is_over() {
        match counter.increment(&client).await {
            Ok(()) => acknowledged += 1,
            Err(Error::OutcomeUnknown(_)) => unknown += 1,
            Err(_) => {}
        }
        round.pause(PAUSE).await;
    }

    let end = match counter.read(&client).await {
        Ok(count) => End::Ok(json!([acknowledged, unknown, count])),
        Err(error) => End::Fail(error.to_string()),
    };
    round.recorder.complete(ticket, end);
    Ok(())
}
