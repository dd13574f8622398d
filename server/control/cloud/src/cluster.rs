//! The controllers' access to the cluster: reads from the store, and writes through the API.
//!
//! The controllers keep no cache. An object's bytes are searched for a word before it is parsed, so
//! irrelevant objects cost almost nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api_json::Value;
use api_kinds::Kind;
use api_kinds::core::event::EVENT;
use api_kinds::core::node::NODE;
use api_kinds::core::service::SERVICE;
use api_rest::loopback::{Address, Caller, Verb};
use api_rest::{Api, Identity};
use api_types::core::Event;
use api_types::meta::{ObjectMeta, PartialObjectMetadata};
use api_types::{Time, View, typed};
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

/// The objects of a kind whose bytes contain one of some words. It may include irrelevant ones.
#[derive(Clone, Copy)]
pub struct Selection {
    pub kind: &'static Kind,
    pub words: &'static [&'static str],
}

/// The Services that have a load balancer, or had one.
pub static BALANCED_SERVICES: Selection =
    Selection { kind: &SERVICE, words: &["LoadBalancer", "load-balancer-cleanup"] };
/// The nodes that run containers, or belong to a cloud.
pub static MACHINES: Selection =
    Selection { kind: &NODE, words: &["podCIDR", "providerID", "node.cloudprovider"] };

impl Selection {
    fn matcher(self) -> impl Fn(&Entry) -> bool {
        let words: Vec<_> = self.words.iter().map(|word| Finder::new(*word)).collect();
        move |entry| words.iter().any(|word| word.find(&entry.value()).is_some())
    }
}

#[derive(Clone)]
pub struct Cluster {
    pub store: Arc<dyn Store>,
    pub api: Arc<Api>,
}

impl Cluster {
    /// The objects of a selection in a namespace. An empty `namespace` means all.
    pub fn list<T: View>(&self, selection: Selection, namespace: &str) -> Vec<T> {
        let snapshot = self.store.snapshot();
        let matches = selection.matcher();
        let prefix = if namespace.is_empty() {
            selection.kind.key_prefix()
        } else {
            selection.kind.key(namespace, "")
        };
        let selected = snapshot.range(prefix.as_bytes(), None).filter(|entry| matches(entry));
        selected
            .filter_map(|entry| api_json::from_slice(&entry.value()).ok())
            .map(T::from_json)
            .collect()
    }

    /// Returns when an object of some selections may have changed after a revision.
    pub async fn changed(&self, selections: &[Selection], after: Revision) {
        let waits: Vec<_> = selections
            .iter()
            .map(|selection| Box::pin(self.next_change(*selection, after)))
            .collect();
        select_all(waits).await;
    }

    async fn next_change(&self, selection: Selection, after: Revision) {
        let Ok(mut cursor) = self.store.watch(selection.kind.key_prefix().as_bytes(), after) else {
            return;
        };
        let matches = selection.matcher();
        while let Ok(batch) = cursor.next(BATCH).await {
            if batch.events.iter().any(|event| matches(&event.entry)) {
                return;
            }
        }
    }

    /// Merges a patch into an object that is still as it was read, and reads it again.
    pub async fn patch<T: View>(
        &self,
        kind: &'static Kind,
        object: &mut T,
        patch: T,
    ) -> Result<()> {
        self.merge(kind, "", object.json_mut(), patch.into_json()).await
    }

    /// As [`Cluster::patch`], for the status.
    pub async fn patch_status<T: View>(
        &self,
        kind: &'static Kind,
        object: &mut T,
        patch: T,
    ) -> Result<()> {
        self.merge(kind, "status", object.json_mut(), patch.into_json()).await
    }

    async fn merge(
        &self,
        kind: &'static Kind,
        subresource: &'static str,
        object: &mut Value,
        patch: Value,
    ) -> Result<()> {
        let metadata = PartialObjectMetadata::of(object).metadata();
        self.call(kind, metadata, Verb::Merge { subresource, patch, at: revision(metadata) })
            .await?;

        let key = kind.key(metadata.namespace(), metadata.name());
        let stored = self
            .store
            .snapshot()
            .get(key.as_bytes())
            .and_then(|entry| api_json::from_slice(&entry.value()).ok());
        *object = stored.unwrap_or_default();
        Ok(())
    }

    pub async fn delete(&self, kind: &'static Kind, object: &ObjectMeta) -> Result<()> {
        let delete = Verb::Delete {
            uid: None,
            at: revision(object),
            grace_period_s: None,
            propagation: None,
        };
        self.call(kind, object, delete).await
    }

    /// Records a warning Event about an object, and returns whether that has succeeded. If not, it
    /// logs the warning.
    pub async fn warn(
        &self,
        kind: &'static Kind,
        object: &ObjectMeta,
        reason: &str,
        message: &str,
    ) -> bool {
        let namespace = object.namespace();
        let name = object.name();
        let now = Time::at(self.api.now_us());
        let event_namespace = if kind.namespaced() { namespace } else { "default" };
        let event = typed!(Event {
            metadata: { generate_name: format!("{name}-"), namespace: event_namespace },
            involved_object: {
                api_version: "v1", kind: kind.kind, namespace, name, uid: object.uid()
            },
            type: "Warning", reason, message, source: { component: COMPONENT },
            count: 1, first_timestamp: now, last_timestamp: now,
        });
        let created = self.call(&EVENT, event.metadata(), Verb::Create(event.json().clone())).await;
        if let Err(error) = &created {
            tracing::warn!(namespace, name, reason, no_event = error.message(), "{message}");
        }
        created.is_ok()
    }

    /// Sends a request to the API. A conflict becomes the gRPC code `Aborted`.
    async fn call(&self, kind: &'static Kind, object: &ObjectMeta, verb: Verb) -> Result<()> {
        let namespace = object.namespace().to_owned();
        let name = object.name().to_owned();
        let caller = Caller {
            identity: Identity::component(COMPONENT),
            manager: COMPONENT.to_owned(),
            epoch: Some(self.store.snapshot().epoch()),
            deadline: Instant::now() + REQUEST_TIMEOUT,
            trusted: false,
        };
        let address = Address { group: kind.group, plural: kind.plural, namespace, name };
        Box::pin(self.api.call(&caller, &address, verb)).await.map(drop).map_err(|refusal| {
            match refusal.reason {
                api_rest::StatusReason::Conflict => Status::aborted(refusal.message),
                _ => Status::unknown(refusal.message),
            }
        })
    }
}

fn revision(object: &ObjectMeta) -> Option<Revision> {
    object.resource_version().parse().ok()
}
