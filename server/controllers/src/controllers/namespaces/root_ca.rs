//! A ConfigMap `kube-root-ca.crt` in every namespace, so that pods know whom to trust.

use api_json::json;
use api_kinds::core::config_map::CONFIG_MAP;
use api_kinds::core::namespace::NAMESPACE;

use crate::{Change, Controller, Deletion, Intent, Key, Now, Plan, Target, View};

pub(crate) static CONTROLLER: Controller =
    Controller::new("root-ca-certificate-publisher", wakes, reconcile).of(&NAMESPACE);

const NAME: &str = "kube-root-ca.crt";
const DESCRIPTION: &str = "kubernetes.io/description";

fn wakes(_: &View, change: &Change) -> Vec<Key> {
    if change.is(&NAMESPACE) {
        return vec![change.key.clone()];
    }
    if change.is(&CONFIG_MAP) && change.key.name == NAME {
        return vec![Key::new("", &change.key.namespace)];
    }
    Vec::new()
}

fn reconcile(view: &View, key: &Key, _now: &Now) -> Plan {
    let mut plan = Plan::default();
    let namespace = &key.name;
    if view.meta(&NAMESPACE, key).is_none_or(|meta| meta.deleting) {
        return plan;
    }
    let target = Target::of(&CONFIG_MAP, namespace, NAME);
    let note = "Contains a CA bundle that can be used to verify the kube-apiserver when using internal endpoints such as the internal service IP or kubernetes.default.svc. No other usage is guaranteed across distributions of Kubernetes clusters.";
    let data = json!({"ca.crt": view.ca_pem});
    let Some(held) = view.read_object(&CONFIG_MAP, &Key::new(namespace, NAME)) else {
        let metadata = json!({"name": NAME, "namespace": namespace, "annotations": {DESCRIPTION: note}});
        plan.push(Intent::Create { target, object: json!({"metadata": metadata, "data": data}) });
        return plan;
    };
    let (metadata, is_described) = (&held["metadata"], held["metadata"]["annotations"][DESCRIPTION].is_string());
    if (held["data"] == data && is_described) || metadata["deletionTimestamp"].is_string() {
        return plan;
    }
    let uid = metadata["uid"].as_str().map(str::to_owned);
    let at = metadata["resourceVersion"].as_str().and_then(|revision| revision.parse().ok());
    if held["immutable"] == true {
        // It cannot be set right: the next look makes it anew.
        plan.push(Intent::Delete { target, deletion: Deletion { uid, at, ..Deletion::default() } });
        return plan;
    }
    // What is there beside the one certificate is taken out.
    let mut patched = data;
    for name in held["data"].as_object().into_iter().flatten().map(|(name, _)| name).filter(|name| *name != "ca.crt") {
        patched[name] = api_json::Value::Null;
    }
    let patch = json!({"metadata": {"uid": uid, "annotations": {DESCRIPTION: note}}, "data": patched});
    plan.push(Intent::Patch { target, at, patch });
    plan
}
