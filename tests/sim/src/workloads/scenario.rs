//! Scenarios: workloads for controllers, each with a namespace and nodes of its own. Users make
//! random requests; at the end the cluster must converge.

use std::sync::Arc;

use api_json::{Value, json};
use api_rest::StatusReason;
use api_rest::loopback::{Address, Verb};
use raft_state::{Event, Snapshot};

use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;
use crate::kube::node::{self, POOL_LABEL, REQUEST};
use crate::kube::objects::{self, Object};
use crate::kube::user::User;

/// API group and plural.
pub type Resource = (&'static str, &'static str);
/// A request of a user.
pub type Call = (Address, Verb);

pub const PODS: Resource = ("", "pods");

/// The longest pause between two requests of a user.
const PAUSE_US: u64 = 200_000;

/// A scenario.
pub struct Scenario {
    /// Names its namespace and its pool of nodes, and is the label `app` of its pods.
    pub name: &'static str,
    /// The size of the pool.
    pub nodes: u64,
    /// The objects to create first, in order.
    pub setup: fn(&mut Rng) -> Vec<Call>,
    /// A user's next request, from a snapshot that may be stale.
    pub act: fn(&mut Rng, &Snapshot) -> Option<Call>,
    /// What has not converged yet.
    pub waits_for: fn(&Snapshot) -> Option<String>,
}

/// Waits until `reason` gives none. A world that does not end reports the last one for `waiter`.
pub async fn wait(user: &mut User, waiter: &str, reason: impl Fn(&Snapshot) -> Option<String>) {
    while let Some(why) =
        user.read().map_or(Some("no member serves".to_owned()), |seen| reason(&seen))
    {
        user.cluster.with_history(|history| history.waits_for.insert(waiter.to_owned(), why));
        user.pause(PAUSE_US).await;
    }
    user.cluster.with_history(|history| history.waits_for.remove(waiter));
}

impl Scenario {
    /// Starts the nodes and the users.
    pub fn start(&'static self, cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
        for number in 0..self.nodes {
            node::start_in_pool(cluster, rng.fork(1000 + number), number, Some(self.name));
        }
        for number in 0..clients {
            cluster.with_history(|history| history.busy += 1);
            cluster.spawner.spawn(
                WORLD,
                self.run(User::new(cluster.clone(), rng.fork(number), "user"), number == 0),
            );
        }
    }

    async fn run(&self, mut user: User, is_first: bool) {
        if is_first {
            self.set_up(&mut user).await;
        }
        while !user.cluster.with_history(|history| history.closing) {
            user.pause(PAUSE_US).await;
            if let Some((address, verb)) =
                user.read().and_then(|snapshot| (self.act)(&mut user.rng, &snapshot))
            {
                // The log shows the outcome.
                drop(user.call(&address, verb).await);
            }
        }
        wait(&mut user, self.name, self.waits_for).await;
        user.cluster.with_history(|history| history.busy -= 1);
    }

    async fn set_up(&self, user: &mut User) {
        let namespace = self.create(("", "namespaces"), self.name, json!({}));
        for (address, verb) in [namespace].into_iter().chain((self.setup)(&mut user.rng)) {
            loop {
                match user
                    .call(&address, verb.clone())
                    .await
                    .map(|answer| answer.map_err(|status| (status.reason, status)))
                {
                    Some(Ok(_) | Err((StatusReason::AlreadyExists, _))) => break,
                    Some(Err((StatusReason::Invalid, status))) => {
                        panic!("the scenario is wrong: {}", status.message)
                    }
                    _ => user.pause(PAUSE_US).await,
                }
            }
        }
    }

    pub fn address(&self, (group, plural): Resource, name: &str) -> Address {
        let is_global =
            matches!(plural, "namespaces" | "nodes" | "persistentvolumes" | "storageclasses");
        Address {
            group,
            plural,
            namespace: if is_global { "" } else { self.name }.to_owned(),
            name: name.to_owned(),
        }
    }

    pub fn create(&self, resource: Resource, name: &str, mut object: Value) -> Call {
        object["metadata"]["name"] = name.into();
        (self.address(resource, name), Verb::Create(object))
    }

    pub fn patch(&self, resource: Resource, name: &str, patch: Value) -> Call {
        (self.address(resource, name), Verb::Merge { subresource: "", patch, at: None })
    }

    /// Changes the template of a workload.
    pub fn roll(&self, resource: Resource, name: &str, rng: &mut Rng) -> Call {
        let annotations = json!({"version": rng.below(3).to_string()});
        self.patch(
            resource,
            name,
            json!({"spec": {"template": {"metadata": {"annotations": annotations}}}}),
        )
    }

    pub fn any_pod(&self, rng: &mut Rng, snapshot: &Snapshot) -> Option<Address> {
        let pods: Vec<_> = self.list(PODS, snapshot).collect();
        Some(
            self.address(
                PODS,
                &pods.get(rng.below(pods.len().max(1) as u64) as usize)?.metadata.name,
            ),
        )
    }

    pub fn delete_any_pod(&self, rng: &mut Rng, snapshot: &Snapshot) -> Option<Call> {
        Some((
            self.any_pod(rng, snapshot)?,
            Verb::Delete { uid: None, at: None, grace_period_s: None, propagation: None },
        ))
    }

    /// What the keys of a resource in its namespace begin with.
    fn prefix(&self, (group, plural): Resource) -> Vec<u8> {
        format!(
            "/registry/{}/{plural}/{}/",
            if group.is_empty() { "core" } else { group },
            self.name
        )
        .into_bytes()
    }

    /// The object of an event, if it is of this resource and in its namespace.
    pub fn object(&self, resource: Resource, event: &Event) -> Option<Object> {
        let namespace = event.entry.key.rsplit(|byte| *byte == b'/').nth(1)?;
        (namespace == self.name.as_bytes())
            .then(|| objects::object(event, &self.prefix(resource)))?
    }

    pub fn list(&self, resource: Resource, snapshot: &Snapshot) -> std::vec::IntoIter<Object> {
        let prefix = self.prefix(resource);
        let objects = snapshot
            .range(&prefix, None)
            .filter_map(|entry| api_json::from_slice(&entry.value()).ok());
        objects.collect::<Vec<_>>().into_iter()
    }

    /// The first object of a resource that has not converged, with its status.
    pub fn unless(
        &self,
        resource: Resource,
        snapshot: &Snapshot,
        has_converged: impl Fn(&Object) -> bool,
    ) -> Option<String> {
        let object = self.list(resource, snapshot).find(|object| !has_converged(object))?;
        Some(format!("{}/{} has {}", resource.1, object.metadata.name, object.status))
    }

    pub fn selector(&self) -> Value {
        json!({"matchLabels": {"app": self.name}})
    }

    /// A pod for its pool.
    pub fn template(&self) -> Value {
        json!({
            "metadata": {"labels": {"app": self.name}},
            "spec": {
                "terminationGracePeriodSeconds": 1,
                "nodeSelector": {POOL_LABEL: self.name}, "tolerations": [{"key": POOL_LABEL, "operator": "Exists"}],
                "containers": [{"name": "c", "image": "app:1", "resources": {"requests": {"cpu": REQUEST}}}],
            },
        })
    }
}
