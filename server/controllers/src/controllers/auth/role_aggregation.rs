//! Role aggregation: a ClusterRole with an `aggregationRule` has the rules of those that it selects.
//!
//! All roles share one key and are not cached: they change rarely, and in bursts.

use api_json::{Value, json};
use api_kinds::path::items;
use api_kinds::rbac::CLUSTER_ROLE;
use api_kinds::selector::aggregated_rules;

use crate::view::id_of;
use crate::{Change, Controller, Intent, Key, Now, Plan, View};

pub(crate) static CONTROLLER: Controller = Controller {
    at_start: |_| vec![Key::default()],
    ..Controller::new("clusterrole-aggregation-controller", wakes, reconcile)
};

fn wakes(_: &View, change: &Change) -> Vec<Key> {
    change.is(&CLUSTER_ROLE).then(Key::default).into_iter().collect()
}

fn reconcile(view: &View, _: &Key, _: &Now) -> Plan {
    let (keys, roles): (Vec<Key>, Vec<Value>) = view.read_list(&CLUSTER_ROLE, "").unzip();
    Plan::of(keys.iter().zip(&roles).filter_map(|(key, role)| {
        let (wanted, held) = (aggregated_rules(role, roles.iter())?, items(role, "rules"));
        // Without regard to order, or roles that select each other might never come to rest.
        if wanted.len() == held.len() && wanted.iter().all(|rule| held.contains(rule)) {
            return None;
        }
        Some(Intent::patch(&CLUSTER_ROLE, &*view.look_up(id_of(&CLUSTER_ROLE), key)?, json!({"rules": wanted})))
    }))
}
