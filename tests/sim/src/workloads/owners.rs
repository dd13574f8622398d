//! Foreground deletion while leaders change: chains of owners, cycles, and dependents that have
//! another owner. Every deleted owner goes, with all dependents that have no other owner.

use std::sync::Arc;

use api_json::{Value, json};
use api_rest::loopback::Verb;

use super::deployments::{FREE, garbage, key, read};
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;
use crate::kube::objects::{CONFIG_MAPS, Object};
use crate::kube::user::{NAMESPACE, User, address};

/// Objects in a chain of owners.
const CHAIN: u64 = 3;

/// Starts the clients.
pub fn start(cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
    for number in 0..clients {
        let user = User::new(cluster.clone(), rng.fork(number), "user");
        let owner = Owner { user, number, made: 0, heads: Vec::new() };
        cluster.with_history(|history| history.busy += 1);
        cluster.spawner.spawn(WORLD, owner.run());
    }
}

/// A user who creates chains of owners, and deletes a chain by its first object.
struct Owner {
    user: User,
    number: u64,
    made: u64,
    /// The first objects of the chains that exist.
    heads: Vec<String>,
}

impl Owner {
    async fn run(mut self) {
        while !self.user.cluster.with_history(|history| history.closing) {
            self.user.pause(300_000).await;
            if self.heads.len() < 2 || self.user.rng.permille(500) {
                self.make().await;
            } else {
                let index = self.user.rng.below(self.heads.len() as u64);
                let head = self.heads.swap_remove(usize::try_from(index).unwrap_or(0));
                self.delete(&head).await;
            }
        }
        let name = format!("owner-{}", self.number);
        while let Some(why) = self.waits_for() {
            self.user.cluster.with_history(|history| history.waits_for.insert(name.clone(), why));
            self.user.pause(50_000).await;
        }
        self.user.cluster.with_history(|history| {
            history.waits_for.remove(&name);
            history.busy -= 1;
        });
    }

    /// Creates a chain: each object but the first is owned by the one before. The last may own the
    /// first, or own an object together with one that nobody deletes.
    async fn make(&mut self) {
        self.made += 1;
        let id = format!("{}-{}", self.number, self.made);
        let names: Vec<String> = (0..CHAIN).map(|place| format!("group-{id}-{place}")).collect();
        let mut before = None;
        for name in &names {
            let Some(reference) = self.create(name, before.as_slice()).await else { return };
            before = Some(reference);
        }
        let Some(last) = before else { return };
        if self.user.rng.permille(500) {
            let patch = json!({"metadata": {"ownerReferences": [last]}});
            let verb = Verb::Merge { subresource: "", patch, at: None };
            // The log shows the outcome.
            drop(self.user.call(&address("", "configmaps", &names[0]), verb).await);
        } else if let Some(free) = self.create(&format!("{FREE}beside-{id}"), &[]).await {
            self.create(&format!("{FREE}shared-{id}"), &[last, free]).await;
        }
        self.heads.push(names[0].clone());
    }

    /// Creates an object with owners; returns a reference to it when it can be read.
    async fn create(&mut self, name: &str, owners: &[Value]) -> Option<Value> {
        let map =
            json!({"metadata": {"name": name, "namespace": NAMESPACE, "ownerReferences": owners}});
        drop(self.user.call(&address("", "configmaps", name), Verb::Create(map)).await);
        let object = read(&self.user.read()?, &key("core", "configmaps", name))?;
        let uid = object.metadata.uid;
        Some(
            json!({"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid, "blockOwnerDeletion": true}),
        )
    }

    async fn delete(&mut self, name: &str) {
        let verb = Verb::Delete {
            uid: None,
            at: None,
            grace_period_s: None,
            propagation: Some("Foreground"),
        };
        drop(self.user.call(&address("", "configmaps", name), verb).await);
    }

    /// Why this user is not done: a deleted object still exists, or one that has lost its owners.
    fn waits_for(&mut self) -> Option<String> {
        let Some(snapshot) = self.user.read() else { return Some("no member serves".to_owned()) };
        let mut all = snapshot
            .range(CONFIG_MAPS, None)
            .filter_map(|e| api_json::from_slice::<Object>(&e.value()).ok());
        let going = all.find(|object| object.metadata.deletion_timestamp.is_some());
        going
            .map(|object| format!("{} was deleted, and exists", object.metadata.name))
            .or_else(|| garbage(&snapshot))
    }
}
