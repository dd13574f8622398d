//! The migration to the default rule of Pod Security: labels the namespaces whose workloads the
//! rule would stop, and then stores the mark from which it applies.
//!
//! A leader that fails in the middle leaves only labels, and the next one goes on. The writes are
//! trusted, so no webhook or policy sees them.

use api_admission::default_rule::{self, ENFORCE_LABEL, MARK, SYSTEM_NAMESPACE};
use api_admission::pod_sources;
use api_json::json;
use api_kinds::core::namespace::NAMESPACE;
use api_types::View;
use api_types::core::Namespace;
use futures::future::join_all;
use raft_state::{Entry, Snapshot};

use crate::loopback::{Address, Caller, Verb};
use crate::storage::codec;
use crate::{Api, Status, StatusReason};

/// Namespaces at a time: enough for their writes to share log entries.
const NAMESPACES_MAX: usize = 64;
/// Objects that are decoded before other tasks get the thread: a few milliseconds.
const OBJECTS_MAX: usize = 128;

/// Whether this master enforces a level in namespaces without a label, and the mark is missing.
pub(crate) fn is_due(api: &Api) -> bool {
    let settings = &api.config.admission_settings.plugins.pod_security;
    let is_marked = || system_namespace(api).as_ref().is_some_and(default_rule::has_mark);
    (settings.has_default_rule || settings.enforces_without_label()) && !is_marked()
}

/// Under a user's own configuration it only stores the mark. Otherwise the workloads that this
/// configuration refuses would get labels when it is removed.
pub(crate) async fn run(api: &Api, caller: &Caller) -> Result<(), Status> {
    if !is_due(api) {
        return Ok(());
    }

    if api.config.admission_settings.plugins.pod_security.has_default_rule {
        let snapshot = api.store.snapshot();
        let namespaces: Vec<_> =
            snapshot.range(NAMESPACE.key_prefix().as_bytes(), None).cloned().collect();
        for batch in namespaces.chunks(NAMESPACES_MAX) {
            let labels = batch.iter().map(|entry| label_if_needed(api, caller, &snapshot, entry));
            join_all(labels).await.into_iter().collect::<Result<(), _>>()?;
        }
    }

    let marked = json!({"metadata": {"name": SYSTEM_NAMESPACE, "annotations": {MARK: "true"}}});
    let verb = match system_namespace(api) {
        Some(_) => Verb::Merge { subresource: "", patch: marked, at: None },
        None => Verb::Create(marked),
    };
    api.call(caller, &address(SYSTEM_NAMESPACE), verb).await?;
    tracing::info!("Pod Security is enforced in namespaces without a label");
    Ok(())
}

/// Fails if the namespace has changed since the snapshot: it may have got a level of its own.
async fn label_if_needed(
    api: &Api,
    caller: &Caller,
    snapshot: &Snapshot,
    entry: &Entry,
) -> Result<(), Status> {
    let namespace = Namespace::from_json(codec::decode(&NAMESPACE, entry)?);
    if !default_rule::covers(&namespace) {
        return Ok(());
    }
    let Some(workload) = first_stopped(snapshot, &namespace).await else { return Ok(()) };

    let name = namespace.metadata().name();
    let patch = json!({"metadata": {"labels": {ENFORCE_LABEL: "privileged"}}});
    let verb = Verb::Merge { subresource: "", patch, at: Some(entry.mod_revision) };
    match api.call(caller, &address(name), verb).await {
        Ok(_) => tracing::warn!(
            "the namespace {name} got the label {ENFORCE_LABEL}=privileged, which {workload} needs"
        ),
        Err(status) if status.reason == StatusReason::NotFound => {}
        Err(status) => return Err(status),
    }
    Ok(())
}

/// The first pod or workload of a namespace that the rule would stop, as `daemonsets/NAME`.
async fn first_stopped(snapshot: &Snapshot, namespace: &Namespace) -> Option<String> {
    for kind in pod_sources() {
        let prefix = kind.key(namespace.metadata().name(), "");
        let entries: Vec<_> = snapshot.range(prefix.as_bytes(), None).cloned().collect();
        for batch in entries.chunks(OBJECTS_MAX) {
            let stopped = batch.iter().find(|entry| {
                codec::decode(kind, entry)
                    .is_ok_and(|object| default_rule::would_stop(namespace, kind, &object))
            });
            if let Some(entry) = stopped {
                let name = String::from_utf8_lossy(&entry.key[prefix.len()..]);
                return Some(format!("{}/{name}", kind.plural));
            }
            tokio::task::yield_now().await;
        }
    }
    None
}

fn system_namespace(api: &Api) -> Option<Namespace> {
    let snapshot = api.store.snapshot();
    let entry = snapshot.get(NAMESPACE.key("", SYSTEM_NAMESPACE).as_bytes())?;
    Some(Namespace::from_json(codec::decode(&NAMESPACE, entry).unwrap_or_default()))
}

fn address(name: &str) -> Address {
    Address {
        group: NAMESPACE.group,
        plural: NAMESPACE.plural,
        namespace: String::new(),
        name: name.to_owned(),
    }
}
