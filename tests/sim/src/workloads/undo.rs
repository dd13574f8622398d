//! Undo while leaders change: a user fills a namespace with objects that own each other, deletes
//! one of them or the namespace, and repeats the undo until it reports no failure. The same objects
//! must be back, with the same owners.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api_json::{Value, json};
use raft_state::{Command, HistoryCommand};
use trireme_undo::api::{Api, Request};
use trireme_undo::change::{Key, NAMESPACES, is_terminating, meta};
use trireme_undo::{Choice, Undo};

use super::objects::propose;
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;
use crate::kube::undo_client::{RESOURCES, UndoClient, key};

/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest pause between two namespaces: a world has about three.
const BETWEEN_US: u64 = 4_000_000;
/// For each wait of an undo.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The objects that the user creates in a namespace.
const OBJECTS: u64 = 6;

/// What is compared of each object: its labels, its content, and the names of its owners.
type Contents = BTreeMap<String, Value>;

/// Starts the user.
pub fn start(cluster: &Arc<Cluster>, rng: &Rng, _clients: u64) {
    let client = |number, program| UndoClient::new(cluster.clone(), rng.fork(number), program);
    let user = User {
        cluster: cluster.clone(),
        rng: rng.fork(0),
        client: client(1, "user"),
        undo: client(2, "trireme-undo/0"),
    };
    cluster.with_history(|history| history.busy += 1);
    cluster.spawner.spawn(WORLD, user.run());
}

struct User {
    cluster: Arc<Cluster>,
    rng: Rng,
    client: UndoClient,
    undo: UndoClient,
}

impl User {
    async fn run(mut self) {
        while !self.turn_history_on().await {
            self.client.sleep(PAUSE).await;
        }
        let (mut number, mut undone) = (0, 0);
        while undone == 0 || !self.cluster.with_history(|history| history.closing) {
            number += 1;
            let namespace = format!("undo-{number}");
            // A write without an answer may still come: the namespace is given up.
            match self.fill_and_delete(&namespace).await {
                Ok((deleted, before)) => {
                    while self.fails(&deleted, self.undo(&namespace, &deleted).await).await {}
                    while self.fails(&deleted, self.compare(&namespace, &before).await).await {}
                    undone += 1;
                }
                Err(error) => self.report(format!("{namespace}: {error:#}")),
            }
            self.cluster.clock.sleep(self.rng.between(1, BETWEEN_US)).await;
        }
        self.cluster.with_history(|history| {
            history.waits_for.remove("undo");
            history.busy -= 1;
        });
    }

    async fn turn_history_on(&mut self) -> bool {
        let Some(store) = self.cluster.pick(&mut self.rng) else { return false };
        let keep = Command::History(HistoryCommand::Keep { time_ms: 0, excluded: Vec::new() });
        propose(&self.cluster, &*store, vec![keep]).await.is_some()
    }

    /// The world's finding, if this user is not done in time.
    fn report(&self, why: String) {
        self.cluster.with_history(|history| history.waits_for.insert("undo".to_owned(), why));
    }

    /// Reports a failure, and pauses after it.
    async fn fails(&self, deleted: &Key, outcome: Result<()>) -> bool {
        let Err(error) = outcome else { return false };
        self.report(format!("after the deletion of {deleted:#}: {error:#}"));
        self.client.sleep(PAUSE).await;
        true
    }

    /// Returns what was deleted, and what the namespace had before.
    async fn fill_and_delete(&mut self, namespace: &str) -> Result<(Key, Contents)> {
        let mut made = vec![(Key::core(NAMESPACES, "", namespace), "v1")];
        self.client
            .send("/api/v1/namespaces", Request::Create(&json!({"metadata": {"name": namespace}})))
            .await?;
        let (mut references, mut sets) = (Vec::<Value>::new(), 0);
        for number in 0..OBJECTS {
            let resource @ (_, api_version, kind) = RESOURCES[self.rng.index(4)];
            let (name, labels) = (format!("o{number}"), json!({"undo": number.to_string()}));
            let mut object = match kind {
                "Service" => json!({"spec": {"ports": [{"port": 80}]}}),
                "Deployment" => {
                    sets += 1;
                    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "a"}]}});
                    json!({"spec": {"replicas": 0, "selector": {"matchLabels": labels}, "template": template}})
                }
                _ => json!({"data": {"k": format!("AAA{number}")}}),
            };
            let owners: Vec<Value> =
                references.iter().filter(|_| self.rng.permille(400)).cloned().collect();
            object["metadata"] = json!({"name": name, "labels": labels, "ownerReferences": owners});
            let key = key(resource, namespace, &name);
            let created =
                self.client.send(&key.collection(api_version), Request::Create(&object)).await?;
            let uid = meta(&created).uid();
            references.push(
                json!({"apiVersion": api_version, "kind": kind, "name": name, "uid": uid, "blockOwnerDeletion": true}),
            );
            made.push((key, api_version));
        }
        let before = loop {
            let contents = self.contents(namespace).await?;
            if contents.len() as u64 == OBJECTS + sets {
                break contents;
            }
            self.client.sleep(PAUSE).await;
        };
        let (deleted, api_version) = made.swap_remove(self.rng.index(made.len()));
        let policies = if deleted.is(NAMESPACES) { 1 } else { 3 };
        let policy = ["Background", "Foreground", "Orphan"][self.rng.index(policies)];
        self.client
            .send(
                &deleted.path(api_version),
                Request::Delete(&json!({"propagationPolicy": policy})),
            )
            .await?;
        Ok((deleted, before))
    }

    async fn undo(&self, namespace: &str, deleted: &Key) -> Result<()> {
        let (changes, _) = self.undo.changes_since(&Key::core("", namespace, ""), "", 0).await?;
        let chosen =
            changes.into_iter().find(|change| change.key == *deleted && change.is_deletion());
        let changes = vec![chosen.context("the history lacks the deletion")?];
        let mut undo = Undo::new(
            &self.undo,
            Choice { changes, caller: "jane".to_owned(), ..Choice::default() },
        );
        let result = Box::pin(undo.converge(TIMEOUT)).await?;
        ensure!(result.problems.is_empty(), "not undone: {:?}", result.problems);
        Ok(())
    }

    async fn compare(&self, namespace: &str, before: &Contents) -> Result<()> {
        let after = self.contents(namespace).await?;
        let differs =
            before.keys().chain(after.keys()).find(|name| before.get(*name) != after.get(*name));
        let Some(name) = differs else { return Ok(()) };
        let [was, is] =
            [before, &after].map(|contents| contents.get(name).cloned().unwrap_or_default());
        anyhow::bail!("{name} was {was}, and is {is}")
    }

    async fn contents(&self, namespace: &str) -> Result<Contents> {
        let mut objects = Vec::new();
        for resource in RESOURCES {
            let list = self
                .client
                .send(&key(resource, namespace, "").path(resource.1), Request::Get)
                .await?;
            objects.extend(list["items"].as_array().into_iter().flatten().cloned());
        }
        objects
            .retain(|object| meta(object).labels().contains_key("undo") && !is_terminating(object));
        // A member that dies in a Service's deletion leaves the address allocated for a while, and
        // the undo takes another.
        for spec in objects.iter_mut().filter_map(|object| object.get_mut("spec")?.as_object_mut())
        {
            spec.remove("clusterIP");
            spec.remove("clusterIPs");
        }
        let names: BTreeMap<&str, &str> =
            objects.iter().map(|object| (meta(object).uid(), meta(object).name())).collect();
        let describe = |object: &Value| {
            let owners = meta(object).owner_references().iter();
            let mut owners: Vec<&str> =
                owners.map(|owner| names.get(owner.uid()).copied().unwrap_or("(gone)")).collect();
            owners.sort_unstable();
            let content =
                json!([object["metadata"]["labels"], object["data"], object["spec"], owners]);
            (meta(object).name().to_owned(), content)
        };
        Ok(objects.iter().map(describe).collect())
    }
}
