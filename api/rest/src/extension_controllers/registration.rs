//! Keeps a local APIService for each version that masters serve themselves, built in or custom.

use std::collections::BTreeMap;

use api_json::{Value, json};
use api_kinds::api_registration::API_SERVICE;
use api_kinds::path::{has, text};
use futures::future::join_all;
use raft_state::Snapshot;

use super::pass::{API_SERVICES, Controller, Pass, Reconciled, revision};
use crate::discovery;
use crate::loopback::Verb;

const LABEL: &str = "kube-aggregator.kubernetes.io/automanaged";

pub(super) const CONTROLLER: Controller = Controller {
    name: "autoregister",
    prefixes: &[API_SERVICES, "/registry/apiextensions.k8s.io/customresourcedefinitions/"],
    reconcile: |pass| Box::pin(reconcile(pass)),
};

async fn reconcile(pass: Pass<'_>) -> Reconciled {
    let (stored, mut missing, mut calls) = (pass.all(&API_SERVICE), wanted(&pass.snapshot), Vec::new());
    for object in &stored {
        let is_wanted = missing.remove(text(&object["metadata"], "name")).is_some();
        if !is_wanted && has(&object["metadata"]["labels"], LABEL) && !has(&object["spec"], "service") {
            calls.push(pass.call(
                &API_SERVICE,
                object,
                Verb::Delete { uid: None, at: revision(object), grace_period_s: None, propagation: None },
            ));
        }
    }
    calls.extend(missing.values().map(|object| pass.call(&API_SERVICE, object, Verb::Create(object.clone()))));
    join_all(calls).await.into_iter().collect::<Result<(), _>>().map(|()| None)
}

/// By name.
fn wanted(snapshot: &Snapshot) -> BTreeMap<String, Value> {
    let mut wanted = BTreeMap::new();
    for (kind, group_priority, version_priority) in discovery::local_versions(snapshot) {
        let name = format!("{}.{}", kind.version, kind.group);
        let mut object = json!({"metadata": {"name": name}, "spec": {
            "group": kind.group, "version": kind.version,
            "groupPriorityMinimum": group_priority, "versionPriority": version_priority,
        }});
        object["metadata"]["labels"][LABEL] = if kind.is_custom() { "true" } else { "onstart" }.into();
        wanted.insert(name, object);
    }
    wanted
}
