//! Loopback client: the API in process, for the leader's controllers and scheduler. It uses the
//! same handlers as HTTP requests do.

mod authorization;
mod event_recorder;

pub use event_recorder::EventReport;

use std::time::Instant;

use api_json::Value;
use api_kinds::registry;
use api_memory::MemoryStage;
use api_schema::FieldValidation;
use futures::future::BoxFuture;
use raft_state::{Epoch, Revision};

use crate::handlers::delete::{self, DeleteOptions};
use crate::handlers::patch::{self, Patch};
use crate::handlers::update::{self, Change};
use crate::handlers::{create, decode};
use crate::request::{Context, decoded_size};
use crate::{Api, Identity, Status, StatusReason, custom, subresources};

/// The caller of a request in process.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The user as whom the request is authorized.
    pub identity: Identity,
    /// The field manager.
    pub manager: String,
    /// The manager's epoch: the call is void once a newer one is open.
    pub epoch: Option<Epoch>,
    /// The call fails after this.
    pub deadline: Instant,
    /// Whether validation by kind is skipped: for the objects that every cluster has, and nothing
    /// else.
    pub trusted: bool,
}

/// The resource, namespace and name of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// Empty for core.
    pub group: &'static str,
    /// The resource, such as `pods`.
    pub plural: &'static str,
    /// Empty for cluster-wide kinds.
    pub namespace: String,
    /// Empty when the object has a generateName.
    pub name: String,
}

/// A request in process.
#[derive(Clone, Debug, PartialEq)]
pub enum Verb {
    Create(Value),
    Update(Value),
    /// JSON merge patch of the object, or of a subresource.
    Merge {
        /// Empty, or `status`.
        subresource: &'static str,
        /// RFC 7386.
        patch: Value,
        /// Only at this revision.
        at: Option<Revision>,
    },
    Delete {
        /// Only the object with this uid.
        uid: Option<String>,
        /// Only at this revision.
        at: Option<Revision>,
        grace_period_s: Option<i64>,
        /// `Foreground`, `Background`, `Orphan`.
        propagation: Option<&'static str>,
    },
    /// Bind a pod to a node.
    Bind {
        /// The pod's uid.
        uid: String,
        node: String,
    },
    /// Set the finalizers of a namespace's spec.
    Finalize(Value),
    /// Delete a pod, if its disruption budget allows that.
    Evict,
}

impl Api {
    /// Carries out a request and returns the revision of the store with it (0 when nothing was
    /// written).
    ///
    /// # Errors
    /// As over HTTP.
    #[inline(never)] // Boxed, to be compiled in this crate alone.
    pub fn call<'a>(
        &'a self,
        caller: &'a Caller,
        address: &'a Address,
        verb: Verb,
    ) -> BoxFuture<'a, Result<Revision, Status>> {
        Box::pin(async move {
            let context = self.context(caller, address)?;
            let name = &address.name;
            let stored_bytes = self
                .store
                .snapshot()
                .get(context.key(name).as_bytes())
                .map_or(0, |entry| decoded_size::of_entry(entry));
            let _work = self
                .tenants
                .current()
                .reserve(MemoryStage::Work, stored_bytes, caller.deadline)
                .await?;

            match verb {
                Verb::Create(mut object) => {
                    prune(&context, &mut object)?;
                    create::run(self, &context, object).await.map(|written| written.revision)
                }
                Verb::Update(mut object) => {
                    prune(&context, &mut object)?;
                    let make = |_: &Value| Ok(object.clone());
                    let change = Change::new("", &make);
                    update::run(self, &context, name, change).await.map(|written| written.revision)
                }
                Verb::Merge { subresource, mut patch, at } => {
                    if let Some(at) = at {
                        patch["metadata"]["resourceVersion"] = at.to_string().into();
                    }
                    let patch = Patch::Merge(patch);
                    let written = if subresource == "scale" {
                        Box::pin(subresources::patch_scale(self, &context, name, patch)).await?
                    } else {
                        patch::run(self, &context, name, subresource, &patch).await?
                    };
                    Ok(written.revision)
                }
                Verb::Delete { uid, at, grace_period_s, propagation } => {
                    let options = DeleteOptions {
                        grace_period_s,
                        propagation: propagation.and_then(delete::Propagation::named),
                        uid,
                        resource_version: at.map(|at| at.to_string()),
                        dry_run: false,
                    };
                    delete::run(self, &context, name, &options).await?;
                    // The delete is applied on this member: its snapshots are without the object.
                    Ok(self.store.snapshot().revision())
                }
                Verb::Bind { uid, node } => {
                    subresources::bind(self, &context, name, &uid, &node).await
                }
                Verb::Evict => {
                    subresources::evict(self, &context, name, &DeleteOptions::default()).await?;
                    Ok(self.store.snapshot().revision())
                }
                Verb::Finalize(finalizers) => {
                    subresources::finalize(self, &context, name, finalizers)
                        .await
                        .map(|written| written.revision)
                }
            }
        })
    }

    /// The name that an object will have after its creation. It is generated if the object has only
    /// a `generateName`.
    pub fn name(&self, object: &mut Value) -> String {
        create::name(self, object)
    }

    /// Records an event; an equal one that still exists is counted up.
    ///
    /// # Errors
    /// As over HTTP.
    #[inline(never)] // Boxed, to be compiled in this crate alone.
    pub fn report<'a>(
        &'a self,
        caller: &'a Caller,
        report: &'a EventReport,
    ) -> BoxFuture<'a, Result<(), Status>> {
        Box::pin(async move {
            let name = event_recorder::name(report);
            let namespace = event_recorder::namespace(report).to_owned();
            let address = Address { group: "", plural: "events", namespace, name: name.clone() };
            let context = self.context(caller, &address)?;
            let now_us = self.now_us();
            let make = |old: &Value| Ok(event_recorder::count_repeat(old, now_us));

            let exists = self.store.snapshot().get(context.key(&name).as_bytes()).is_some();
            if exists {
                match update::run(self, &context, &name, Change::new("", &make)).await {
                    Err(status) if status.reason == StatusReason::NotFound => {}
                    other => return other.map(drop),
                }
            }
            match create::run(self, &context, event_recorder::first(report, now_us)).await {
                Err(status) if status.reason == StatusReason::AlreadyExists => {
                    update::run(self, &context, &name, Change::new("", &make)).await.map(drop)
                }
                other => other.map(drop),
            }
        })
    }

    fn context(&self, caller: &Caller, address: &Address) -> Result<Context, Status> {
        let (kind, custom) = match registry::by_plural(address.group, address.plural) {
            Some(kind) => (kind, None),
            None => {
                let snapshot = self.store.snapshot();
                let version = custom::by_plural(&snapshot, address.group, address.plural)
                    .ok_or_else(Status::no_such_path)?
                    .storage();
                (version.kind(), Some(version))
            }
        };
        Ok(Context {
            identity: caller.identity.clone(),
            kind,
            custom,
            namespace: address.namespace.clone(),
            deadline: caller.deadline,
            dry_run: false,
            epoch: caller.epoch,
            manager: caller.manager.clone(),
            client: caller.manager.clone(),
            validation: FieldValidation::Ignore,
            trusted: caller.trusted,
            first_attempt: None,
            identified: None,
            staging: None,
        })
    }
}

/// Silently drops the fields that the kind's schema does not know.
fn prune(context: &Context, object: &mut Value) -> Result<(), Status> {
    decode::shape(context.object_type(), object, &[], FieldValidation::Ignore).map(drop)
}
