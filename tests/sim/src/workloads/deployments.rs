//! Deployments that are rolled and scaled, a ReplicaSet that adopts pods, and owners that are
//! deleted before their dependents. Simulated nodes run the pods; each member runs the manager that
//! ships.

use std::sync::Arc;

use api_json::{Value, json};
use api_rest::StatusReason;
use api_rest::loopback::Verb;
use raft_state::Snapshot;

use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;
use crate::kube::node::{self, REQUEST};
use crate::kube::objects::{CONFIG_MAPS, Object};
use crate::kube::user::{NAMESPACE, User, address};

/// `maxSurge` and `maxUnavailable` of each Deployment.
pub const SLACK: usize = 1;
/// The ReplicaSet that adopts pods: its name, and the label that it selects. Part of what a seed
/// makes: with another name its worlds are others.
pub const ADOPTER: &str = "herd";
/// The replicas of that ReplicaSet.
pub const ADOPTER_SIZE: usize = 3;
/// Names of owned objects begin so.
pub const OWNED: &str = "owned-";
/// Names of owners begin so.
const OWNER: &str = "owner-";
/// Names of objects begin so that have no owner, and that nobody deletes.
pub const FREE: &str = "free-";
/// The most replicas of a Deployment.
const SIZE_MAX: u64 = 4;

/// Starts the clients.
pub fn start(cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
    // Room for all pods that may exist at once, and little more.
    let pods = clients * (SIZE_MAX + SLACK as u64) + ADOPTER_SIZE as u64 + 4;
    for number in 1..=pods.div_ceil(u64::from(node::PODS_MAX)) {
        node::start(cluster, rng.fork(1000 + number), number);
    }
    for number in 0..clients {
        let user = User::new(cluster.clone(), rng.fork(number), "user");
        let owner =
            Owner { user, number, name: format!("web-{number}"), size: 0, version: 0, made: 0 };
        cluster.with_history(|history| history.busy += 1);
        cluster.spawner.spawn(WORLD, owner.run());
    }
}

/// A user with a Deployment of its own.
struct Owner {
    user: User,
    number: u64,
    name: String,
    size: u64,
    version: u64,
    made: u64,
}

fn template(app: &str, version: u64) -> Value {
    json!({
        "metadata": {"labels": {"app": app}, "annotations": {"version": version.to_string()}},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "containers": [{"name": "c", "image": "app:1", "resources": {"requests": {"cpu": REQUEST}}}],
        },
    })
}

/// The key of an object in the users' namespace.
pub(super) fn key(group: &str, plural: &str, name: &str) -> String {
    format!("/registry/{group}/{plural}/{NAMESPACE}/{name}")
}

/// Reads an object, if it exists.
pub(super) fn read(snapshot: &Snapshot, key: &str) -> Option<Object> {
    api_json::from_slice(&snapshot.get(key.as_bytes())?.value()).ok()
}

impl Owner {
    async fn run(mut self) {
        while !self.is_closing() {
            self.user.pause(200_000).await;
            match self.user.rng.below(10) {
                _ if self.size == 0 => self.create().await,
                0..=2 => self.roll().await,
                3 | 4 => self.scale().await,
                5 | 6 => self.create_owner().await,
                7 => self.delete_owner().await,
                _ if self.number == 0 => self.adoption().await,
                _ => {}
            }
        }
        while let Some(why) = self.waits_for() {
            let name = self.name.clone();
            self.user.cluster.with_history(|history| history.waits_for.insert(name, why));
            self.user.pause(50_000).await;
        }
        self.user.cluster.with_history(|history| {
            history.waits_for.remove(&self.name);
            history.busy -= 1;
        });
    }

    fn is_closing(&self) -> bool {
        self.user.cluster.with_history(|history| history.closing)
    }

    /// Creates an object; whether it is known to exist.
    async fn make(&mut self, group: &'static str, plural: &'static str, object: Value) -> bool {
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        match self.user.call(&address(group, plural, &name), Verb::Create(object)).await {
            Some(Ok(_)) => true,
            Some(Err(status)) => status.reason == StatusReason::AlreadyExists,
            None => false,
        }
    }

    async fn create(&mut self) {
        let size = self.user.rng.between(1, SIZE_MAX);
        let deployment = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": self.name, "namespace": NAMESPACE},
            "spec": {
                "replicas": size, "selector": {"matchLabels": {"app": self.name}},
                "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": SLACK, "maxUnavailable": SLACK}},
                "template": template(&self.name, 0),
            },
        });
        if self.make("apps", "deployments", deployment).await {
            self.size = size;
        }
    }

    async fn change(&mut self, patch: Value) {
        let target = address("apps", "deployments", &self.name);
        // The log shows the outcome.
        drop(self.user.call(&target, Verb::Merge { subresource: "", patch, at: None }).await);
    }

    async fn roll(&mut self) {
        self.version += 1;
        let annotations = json!({"version": self.version.to_string()});
        self.change(json!({"spec": {"template": {"metadata": {"annotations": annotations}}}}))
            .await;
    }

    async fn scale(&mut self) {
        self.size = self.user.rng.between(1, SIZE_MAX);
        self.change(json!({"spec": {"replicas": self.size}})).await;
    }

    /// Creates the ReplicaSet, or an orphan pod that it adopts.
    async fn adoption(&mut self) {
        let exists = self.user.read().is_some_and(|snapshot| {
            read(&snapshot, &key("apps", "replicasets", ADOPTER)).is_some()
        });
        if exists {
            self.made += 1;
            let mut orphan = template(ADOPTER, 0);
            orphan["metadata"]["name"] = format!("stray-{}", self.made).into();
            self.make("", "pods", orphan).await;
            return;
        }
        let set = json!({
            "apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": ADOPTER, "namespace": NAMESPACE},
            "spec": {
                "replicas": ADOPTER_SIZE, "selector": {"matchLabels": {"app": ADOPTER}}, "template": template(ADOPTER, 0),
            },
        });
        self.make("apps", "replicasets", set).await;
    }

    fn config_map(name: &str, owners: &[Value]) -> Value {
        json!({"metadata": {"name": name, "namespace": NAMESPACE, "ownerReferences": owners}, "data": {"k": "v"}})
    }

    /// Creates an owner and two dependents: one of it alone, one that has a second owner, which
    /// stays.
    async fn create_owner(&mut self) {
        self.made += 1;
        let (number, made) = (self.number, self.made);
        let [owner, free] = [OWNER, FREE].map(|kind| format!("{kind}{number}-{made}"));
        for name in [&owner, &free] {
            if !self.make("", "configmaps", Self::config_map(name, &[])).await {
                return;
            }
        }
        let Some(snapshot) = self.user.read() else { return };
        let reference = |name: &str| {
            let owner = read(&snapshot, &key("core", "configmaps", name))?;
            Some(
                json!({"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": owner.metadata.uid}),
            )
        };
        let (Some(by_owner), Some(by_free)) = (reference(&owner), reference(&free)) else { return };
        let alone = Self::config_map(
            &format!("{OWNED}alone-{number}-{made}"),
            std::slice::from_ref(&by_owner),
        );
        let shared =
            Self::config_map(&format!("{OWNED}shared-{number}-{made}"), &[by_owner, by_free]);
        self.make("", "configmaps", alone).await;
        self.make("", "configmaps", shared).await;
    }

    /// Deletes an owner.
    async fn delete_owner(&mut self) {
        let owner =
            format!("{OWNER}{}-{}", self.number, self.user.rng.between(1, self.made.max(1)));
        let verb = Verb::Delete { uid: None, at: None, grace_period_s: None, propagation: None };
        drop(self.user.call(&address("", "configmaps", &owner), verb).await);
    }

    /// Why this user is not done: an object does not match its spec yet.
    fn waits_for(&mut self) -> Option<String> {
        let Some(snapshot) = self.user.read() else { return Some("no member serves".to_owned()) };
        if let Some(deployment) = read(&snapshot, &key("apps", "deployments", &self.name)) {
            let size = deployment.replicas();
            let counts = ["replicas", "updatedReplicas", "availableReplicas"]
                .map(|field| deployment.count(field));
            let observed = deployment.status["observedGeneration"].as_i64()
                == Some(deployment.metadata.generation);
            if counts != [size; 3] || !observed {
                return Some(format!("{} of {size} has {}", self.name, deployment.status));
            }
        }
        if let Some(set) = read(&snapshot, &key("apps", "replicasets", ADOPTER))
            && ["replicas", "availableReplicas"].map(|field| set.count(field)) != [ADOPTER_SIZE; 2]
        {
            return Some(format!("{ADOPTER} has {}", set.status));
        }
        garbage(&snapshot)
    }
}

/// An object that has lost all its owners.
pub(super) fn garbage(snapshot: &Snapshot) -> Option<String> {
    let all = || {
        snapshot
            .range(CONFIG_MAPS, None)
            .filter_map(|entry| api_json::from_slice::<Object>(&entry.value()).ok())
    };
    let uids: Vec<String> = all().map(|object| object.metadata.uid).collect();
    all()
        .find(|object| {
            let owners = &object.metadata.owner_references;
            !owners.is_empty() && owners.iter().all(|owner| !uids.contains(&owner.uid))
        })
        .map(|object| format!("{} has no owner left, and exists", object.metadata.name))
}
