//! Role aggregation: a ClusterRole with an `aggregationRule` has the rules of those that it selects.
//!
//! All roles share one key and are not cached: they change rarely, and in bursts.

use api_kinds::rbac::CLUSTER_ROLE;
use api_kinds::selector::{Selector, aggregated_rules};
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

/// The roles that aggregate or are selected. All roles together may not fit into memory once they are decoded.
fn involved(view: &View) -> impl Iterator<Item = (Key, ClusterRole)> {
    let mut selectors = Vec::new();
    for (key, entry) in view.entries(&CLUSTER_ROLE, "") {
        if memchr::memmem::find(&entry.value(), ClusterRole::AGGREGATION_RULE.name().as_bytes()).is_some()
            && let Some(role) = view.read::<ClusterRole>(&key)
        {
            let own = role.aggregation_rule().cluster_role_selectors();
            selectors.extend(own.iter().map(|selector| Selector::from_object(selector.json())));
        }
    }
    view.read_all::<ClusterRole>("").filter(move |(_, role)| {
        role.aggregation_rule().is_present()
            || selectors.iter().any(|selector| selector.matches_json(role.metadata().labels().json()))
    })
}

fn reconcile(view: &View, _: &Key, _: &Now) -> Plan {
    let (keys, roles): (Vec<Key>, Vec<ClusterRole>) = involved(view).unzip();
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
