//! The default StorageClass: which one it is, and the creation of `local-path` in a cluster without any class.

use std::cmp::Reverse;

use api_json::json;
use api_kinds::core::node::NODE;
use api_kinds::storage::storage_class::STORAGE_CLASS;

use super::local_path;
use crate::{Change, Controller, Intent, Key, Now, Plan, Target, View};

pub(crate) static CONTROLLER: Controller = Controller::new("default-storageclass-controller", wakes, reconcile);

/// The annotations that make a class the default.
const IS_DEFAULT: [&str; 2] =
    ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];

/// The name of the default class; of several, the newest.
pub(super) fn find(view: &View) -> Option<&str> {
    let classes = view.list(&STORAGE_CLASS, "").filter_map(|(key, _)| view.object(&STORAGE_CLASS, key));
    let defaults = classes.filter(|class| IS_DEFAULT.iter().any(|name| class.annotation(name) == Some("true")));
    defaults.min_by_key(|class| Reverse(class.meta.created_us)).map(|class| &*class.meta.name)
}

/// Only a node that begins to offer a folder: an administrator can delete the class in order to replace it.
fn wakes(view: &View, change: &Change) -> Vec<Key> {
    let offers_folder = change.is(&NODE)
        && change.alters(|node| &node["metadata"]["annotations"][local_path::NODE_FOLDER])
        && view.object(&NODE, &change.key).is_some_and(|node| node.annotation(local_path::NODE_FOLDER).is_some());
    if offers_folder { vec![Key::new("", "local-path")] } else { Vec::new() }
}

fn reconcile(view: &View, key: &Key, _now: &Now) -> Plan {
    if view.list(&STORAGE_CLASS, "").next().is_some() {
        return Plan::default();
    }
    let object = json!({
        "metadata": {"name": key.name, "annotations": {(IS_DEFAULT[0]): "true"}},
        "provisioner": local_path::NAME, "volumeBindingMode": "WaitForFirstConsumer", "reclaimPolicy": "Delete",
        "allowVolumeExpansion": true,
    });
    Plan::of([Intent::Create { target: Target::of(&STORAGE_CLASS, "", &key.name), object }])
}
