//! Role aggregation: a ClusterRole with an `aggregationRule` has the rules of those that it selects.
//!
//! All roles share one key and are not cached: they change rarely, and in bursts.

use api_kinds::rbac::CLUSTER_ROLE;
use api_kinds::selector::aggregated_rules;
use api_types::rbac::{ClusterRole, PolicyRule};
use api_types::{ListOf, View as _, typed};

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
    let (keys, roles): (Vec<Key>, Vec<ClusterRole>) = view.read_all("").unzip();
    Plan::of(keys.iter().zip(&roles).filter_map(|(key, role)| {
        let wanted = aggregated_rules(role.json(), roles.iter().map(ClusterRole::json))?;
        let (wanted, held) = (ListOf::<PolicyRule>::from_json(wanted.into()), role.rules());
        // Without regard to order, or roles that select each other might never come to rest.
        if wanted.len() == held.len() && wanted.iter().all(|rule| held.as_slice().contains(rule)) {
            return None;
        }
        Some(Intent::merge(&*view.look_up(id_of(&CLUSTER_ROLE), key)?, typed!(ClusterRole { rules: wanted })))
    }))
}
