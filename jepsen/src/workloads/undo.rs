//! Undo: a client fills a namespace with objects that own each other, deletes one of them or the
//! namespace, and runs `trireme undo` until it succeeds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use rand::Rng;
use rand::rngs::StdRng;
use serde_json::{Value, json};

use super::history::{changes, wait_for_history};
use super::workload::Workload;
use crate::common::history::{Call, End};
use crate::round::Round;
use crate::round::kubernetes::{Answer, Session};

/// The objects that the client creates in a namespace.
const OBJECTS: usize = 6;
/// API version, plural and kind. The client creates the first three; Deployments make the last.
const RESOURCES: [(&str, &str, &str); 4] = [
    ("v1", "configmaps", "ConfigMap"),
    ("v1", "secrets", "Secret"),
    ("apps/v1", "deployments", "Deployment"),
    ("apps/v1", "replicasets", "ReplicaSet"),
];
/// The command is killed after this long: its master may be paused.
const COMMAND_LIMIT: Duration = Duration::from_secs(10);
/// How long controllers have for their part once all faults have ended.
const SETTLING_LIMIT: Duration = Duration::from_secs(10);
/// The pause between attempts.
const PAUSE: Duration = Duration::from_millis(100);

pub static WORKLOAD: Workload = Workload {
    name: "undo",
    text: "an owner or a namespace deleted, and brought back by `trireme undo`, which is repeated when it fails",
    clients: 1,
    nodes: 0,
    uses_etcd: false,
    run: |round, _| run(round).boxed(),
    finish: None,
};

struct Client {
    round: Arc<Round>,
    random: StdRng,
    session: Session,
    namespace: String,
}

async fn run(round: Arc<Round>) -> anyhow::Result<()> {
    let mut client = Client {
        round: round.clone(),
        random: round.random("undo"),
        session: Session::new(round.clone()),
        namespace: String::new(),
    };
    wait_for_history(&round).await;
    for count in (0u64..).take_while(|_| !round.is_over()) {
        client.namespace = format!("undo-{count}");
        // A write without an answer may still come: the namespace is given up.
        if let Some((deleted, before)) = client.fill_and_delete().await {
            let process = round.recorder.process();
            let input = json!({"before": before});
            let call =
                Call { process, workload: "undo", f: "undo", key: deleted, input, master: 0 };
            let ticket = round.recorder.invoke(call);
            let end = client
                .undo(&before)
                .await
                .unwrap_or_else(|| End::Info("no outcome to judge".to_owned()));
            round.recorder.complete(ticket, end);
        }

        let master = client.master();
        let path = format!("/api/v1/namespaces/{}", client.namespace);
        client.session.delete(master, &path, &Value::Null).await;
        round.pause(PAUSE).await;
    }
    Ok(())
}

fn done(answer: Answer) -> Option<Value> {
    if let Answer::Done(body) = answer { Some(body) } else { None }
}

impl Client {
    fn master(&mut self) -> usize {
        self.random.random_range(0..self.round.cluster.masters())
    }

    fn collection(&self, (version, plural, _): (&str, &str, &str)) -> String {
        let root = if version == "v1" { "api" } else { "apis" };
        format!("/{root}/{version}/namespaces/{}/{plural}", self.namespace)
    }

    /// Pauses before another attempt; `None` when the round is over.
    async fn pause(&self) -> Option<()> {
        self.round.pause(PAUSE).await;
        (!self.round.is_over()).then_some(())
    }

    /// Returns the path of what was deleted, and what the namespace had before.
    async fn fill_and_delete(&mut self) -> Option<(String, Value)> {
        let master = self.master();
        let mut paths = vec![format!("/api/v1/namespaces/{}", self.namespace)];
        let namespace = json!({"metadata": {"name": self.namespace}});
        done(self.session.post(master, "/api/v1/namespaces", &namespace).await)?;

        let mut references = Vec::<Value>::new();
        let mut count = OBJECTS;
        for number in 0..OBJECTS {
            let resource @ (version, _, kind) = RESOURCES[self.random.random_range(0..3)];
            let name = format!("o{number}");
            let labels = json!({"undo": number.to_string()});
            let mut object = json!({"data": {"k": format!("AAA{number}")}});
            if kind == "Deployment" {
                let template = json!({
                    "metadata": {"labels": labels},
                    "spec": {"containers": [{"name": "c", "image": "a"}]},
                });
                object = json!({
                    "spec": {
                        "replicas": 0,
                        "selector": {"matchLabels": labels},
                        "template": template,
                    },
                });
                count += 1;
            }
            let owners: Vec<&Value> =
                references.iter().filter(|_| self.random.random_bool(0.4)).collect();
            object["metadata"] = json!({"name": name, "labels": labels, "ownerReferences": owners});

            let collection = self.collection(resource);
            let uid =
                done(self.session.post(master, &collection, &object).await)?["metadata"]["uid"]
                    .take();
            references.push(
                json!({"apiVersion": version, "kind": kind, "name": name, "uid": uid, "blockOwnerDeletion": true}),
            );
            paths.push(format!("{collection}/{name}"));
        }

        // Each Deployment gets a ReplicaSet.
        let mut before = self.contents().await?;
        while before.as_object()?.len() < count {
            self.pause().await?;
            before = self.contents().await?;
        }

        let index = self.random.random_range(0..paths.len());
        let is_namespace = index == 0;
        let policy = if is_namespace {
            "Background"
        } else {
            ["Background", "Foreground", "Orphan"][self.random.random_range(0..3)]
        };
        let options = json!({"propagationPolicy": policy});
        done(self.session.delete(master, &paths[index], &options).await)?;
        Some((paths.swap_remove(index), before))
    }

    /// The changes of the namespace, from any master that answers.
    async fn changes(&mut self) -> Option<Vec<Value>> {
        loop {
            let master = self.master();
            let query = format!("namespace={}", self.namespace);
            if let Some(Value::Array(items)) =
                done(changes(&mut self.session, master, &query).await)
            {
                return Some(items);
            }
            self.pause().await?;
        }
    }

    /// Undoes the first deletion in the namespace, and returns the namespace's contents afterwards.
    async fn undo(&mut self, before: &Value) -> Option<End> {
        let is_deletion = |change: &Value| {
            change["object"].is_null()
                || change["object"]["metadata"]["deletionTimestamp"].is_string()
        };
        let deletion = self.changes().await?.into_iter().find(is_deletion)?;
        let revision = deletion["revision"].as_str()?;

        let mut attempts = 1;
        loop {
            let master = self.master();
            let undo = self.round.cluster.undo(master, &self.namespace, revision, COMMAND_LIMIT);
            if undo.await.is_ok() {
                break;
            }
            self.pause().await?;
            attempts += 1;
        }

        let mut calm_since = None;
        loop {
            let now = self.round.recorder.now();
            let is_last =
                self.round.is_over() && now > *calm_since.get_or_insert(now) + SETTLING_LIMIT;
            let after = self.contents().await;
            if is_last || after.as_ref() == Some(before) {
                return Some(End::Ok(json!({"after": after?, "attempts": attempts})));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// What is compared of each object, by its name: its labels, its content, and the names of its
    /// owners.
    async fn contents(&mut self) -> Option<Value> {
        let master = self.master();
        let mut objects = Vec::new();
        for resource in RESOURCES {
            let path = format!("{}?labelSelector=undo", self.collection(resource));
            objects.append(done(self.session.get(master, &path).await)?["items"].as_array_mut()?);
        }
        objects.retain(|object| object["metadata"]["deletionTimestamp"].is_null());

        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let names: BTreeMap<String, String> = objects
            .iter()
            .map(|object| (text(&object["metadata"]["uid"]), text(&object["metadata"]["name"])))
            .collect();
        let describe = |object: &Value| {
            let owners = object["metadata"]["ownerReferences"].as_array().into_iter().flatten();
            let mut owners: Vec<&str> = owners
                .map(|owner| names.get(&text(&owner["uid"])).map_or("(gone)", String::as_str))
                .collect();
            owners.sort_unstable();
            (
                text(&object["metadata"]["name"]),
                json!([object["metadata"]["labels"], object["data"], object["spec"], owners]),
            )
        };
        Some(objects.iter().map(describe).collect())
    }
}
