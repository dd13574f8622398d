//! The cluster, as the controllers read and write it.
//!
//! They keep no cache. Objects are searched for a word before they are parsed, so that those of no concern cost next to nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api_json::{Value, json};
use api_kinds::Kind;
use api_kinds::core::event::EVENT;
use api_kinds::core::node::NODE;
use api_kinds::core::service::SERVICE;
use api_kinds::path::{items, text};
use api_rest::loopback::{Address, Caller, Verb};
use api_rest::{Api, Identity};
use futures::future::select_all;
use memchr::memmem::Finder;
use raft_state::store::Store;
use raft_state::{Entry, Revision};
use tonic::{Result, Status};

const COMPONENT: &str = "cloud-controller-manager";
/// Covers several elections.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Events read from a cursor at a time.
const BATCH: usize = 256;

/// The objects of a kind that may be of concern: those with one of some words.
#[derive(Clone, Copy)]
pub struct Selection(pub &'static Kind, pub &'static [&'static str]);

/// The Services that have a load balancer, or had one.
pub static BALANCED_SERVICES: Selection = Selection(&SERVICE, &["LoadBalancer", "load-balancer-cleanup"]);
/// The nodes that run containers, or are a cloud's.
pub static MACHINES: Selection = Selection(&NODE, &["podCIDR", "providerID", "node.cloudprovider"]);

impl Selection {
    fn matcher(self) -> impl Fn(&Entry) -> bool {
        let words: Vec<_> = self.1.iter().map(|word| Finder::new(*word)).collect();
        move |entry| words.iter().any(|word| word.find(&entry.value).is_some())
    }
}

#[derive(Clone)]
pub struct Cluster {
    pub store: Arc<dyn Store>,
    pub api: Arc<Api>,
}

impl Cluster {
    /// The objects of a selection in a namespace; in all when it is empty.
    pub fn list(&self, selection: Selection, namespace: &str) -> Vec<Value> {
        let (snapshot, matches) = (self.store.snapshot(), selection.matcher());
        let prefix = if namespace.is_empty() { selection.0.key_prefix() } else { selection.0.key(namespace, "") };
        let selected = snapshot.range(prefix.as_bytes(), None).filter(|entry| matches(entry));
        selected.filter_map(|entry| api_json::from_slice(&entry.value).ok()).collect()
    }

    /// Returns when an object of some selections may have changed after a revision.
    pub async fn changed(&self, selections: &[Selection], after: Revision) {
        let waits: Vec<_> = selections.iter().map(|selection| Box::pin(self.next_change(*selection, after))).collect();
        select_all(waits).await;
    }

    async fn next_change(&self, selection: Selection, after: Revision) {
        let Ok(mut cursor) = self.store.watch(selection.0.key_prefix().as_bytes(), after) else { return };
        let matches = selection.matcher();
        while cursor.next(BATCH).await.is_ok_and(|batch| !batch.events.iter().any(|event| matches(&event.entry))) {}
    }

    /// Merges a patch into an object that is still as it was read, and reads it again.
    pub async fn patch(&self, kind: &'static Kind, object: &mut Value, patch: Value) -> Result<()> {
        let subresource = if patch["status"].is_object() { "status" } else { "" };
        self.call(kind, object, Verb::Merge { subresource, patch, at: revision(object) }).await?;
        let key = kind.key(text(&object["metadata"], "namespace"), text(&object["metadata"], "name"));
        let stored =
            self.store.snapshot().get(key.as_bytes()).and_then(|entry| api_json::from_slice(&entry.value).ok());
        *object = stored.unwrap_or_default();
        Ok(())
    }

    pub async fn delete(&self, kind: &'static Kind, object: &Value) -> Result<()> {
        let delete = Verb::Delete { uid: None, at: revision(object), grace_period_s: None, propagation: None };
        self.call(kind, object, delete).await
    }

    /// Records a warning about an object.
    pub async fn warn(&self, kind: &'static Kind, object: &Value, reason: &str, message: &str) {
        let [namespace, name, uid] = ["namespace", "name", "uid"].map(|field| text(&object["metadata"], field));
        let event = json!({
            "metadata": {"generateName": format!("{name}-"), "namespace": if kind.namespaced() { namespace } else { "default" }},
            "involvedObject": {"apiVersion": "v1", "kind": kind.kind, "namespace": namespace, "name": name, "uid": uid},
            "type": "Warning", "reason": reason, "message": message, "source": {"component": COMPONENT},
            "count": 1, "firstTimestamp": self.now(), "lastTimestamp": self.now(),
        });
        if self.call(&EVENT, &event, Verb::Create(event.clone())).await.is_err() {
            tracing::warn!(namespace, name, reason, "{message}");
        }
    }

    pub fn now(&self) -> String {
        api_kinds::time::rfc3339(self.api.now_us())
    }

    /// A conflict is `Aborted`.
    async fn call(&self, kind: &'static Kind, object: &Value, verb: Verb) -> Result<()> {
        let [namespace, name] = ["namespace", "name"].map(|field| text(&object["metadata"], field).to_owned());
        let caller = Caller {
            identity: Identity::component(COMPONENT),
            manager: COMPONENT.to_owned(),
            epoch: Some(self.store.snapshot().epoch()),
            deadline: Instant::now() + REQUEST_TIMEOUT,
            trusted: false,
        };
        let address = Address { group: kind.group, plural: kind.plural, namespace, name };
        Box::pin(self.api.call(&caller, &address, verb)).await.map(drop).map_err(|refusal| match refusal.reason {
            api_rest::StatusReason::Conflict => Status::aborted(refusal.message),
            _ => Status::unknown(refusal.message),
        })
    }
}

fn revision(object: &Value) -> Option<Revision> {
    text(&object["metadata"], "resourceVersion").parse().ok()
}

pub fn texts(object: &Value, list: &str) -> Vec<String> {
    items(object, list).iter().filter_map(Value::as_str).map(str::to_owned).collect()
}
