//! Role aggregation: a ClusterRole with an `aggregationRule` has the rules of those that it selects.
//!
//! All roles share one key and are not cached: they change rarely, and in bursts.

use std::collections::BTreeSet;

use api_kinds::rbac::CLUSTER_ROLE;
use api_kinds::selector::{Selector, aggregated_rules};
use api_types::rbac::{ClusterRole, PolicyRule};
use api_types::{ListOf, View as _, typed};

use crate::view::id_of;
use crate::{Change, Controller, Index, Intent, Key, Now, Plan, View};

pub(crate) static CONTROLLER: Controller = Controller {
    at_start: |_| vec![Key::default()],
    ..Controller::new("clusterrole-aggregation-controller", wakes, reconcile)
};

fn wakes(view: &View, change: &Change) -> Vec<Key> {
    if !change.is(&CLUSTER_ROLE) {
        return Vec::new();
    }
    let selects = |role: ClusterRole| {
        selectors_of(&role).any(|selector| change.both().any(|meta| selector.matches(|label| meta.labels.get(label))))
    };
    // The state may have another version of an aggregating role than this event saw. That role's own event then wakes the key.
    let is_involved =
        view.keys(Index::AggregatingRoles).any(|key| *key == change.key || view.read(key).is_none_or(selects));
    is_involved.then(Key::default).into_iter().collect()
}

fn selectors_of(role: &ClusterRole) -> impl Iterator<Item = Selector> {
    role.aggregation_rule().cluster_role_selectors().iter().map(|selector| Selector::from_object(selector.json()))
}

/// The roles that a selector may match, by the rarest label that it requires. `None` if the index cannot tell.
fn candidates<'a>(view: &'a View, selector: &Selector) -> Option<impl Iterator<Item = &'a Key> + use<'a>> {
    let required = selector.0.iter().filter(|requirement| !requirement.matches(None));
    let rarest =
        required.map(|label| Index::RolesWithLabel(label.key.clone())).min_by_key(|index| view.count(index))?;
    // An index that is behind the state could lack a role's successor, whose rules would then be missing for a moment.
    (!view.is_behind()).then(|| view.keys(rarest).chain(view.keys(Index::RolesWithManyLabels)))
}

/// The roles that these selectors match, by name. All roles together may not fit into memory once they are decoded.
fn selected(view: &View, selectors: &[Selector]) -> Vec<ClusterRole> {
    let indexed: Option<Vec<_>> = selectors.iter().map(|selector| candidates(view, selector)).collect();
    let keys: BTreeSet<Key> = match indexed {
        Some(lists) => lists.into_iter().flatten().cloned().collect(),
        None => view.entries(&CLUSTER_ROLE, "").map(|(key, _)| key).collect(),
    };
    let roles = keys.iter().filter_map(|key| view.read::<ClusterRole>(key));
    roles.filter(|role| selectors.iter().any(|one| one.matches_json(role.metadata().labels().json()))).collect()
}

fn reconcile(view: &View, _: &Key, _: &Now) -> Plan {
    let aggregating: Vec<(&Key, ClusterRole)> =
        view.keys(Index::AggregatingRoles).filter_map(|key| Some((key, view.read(key)?))).collect();
    let selectors: Vec<Selector> = aggregating.iter().flat_map(|(_, role)| selectors_of(role)).collect();
    let roles = selected(view, &selectors);

    Plan::of(aggregating.iter().filter_map(|(key, role)| {
        let wanted = aggregated_rules(role.json(), roles.iter().map(ClusterRole::json))?;
        let (wanted, held) = (ListOf::<PolicyRule>::from_json(wanted.into()), role.rules());
        // Without regard to order, or roles that select each other might never come to rest.
        if wanted.len() == held.len() && wanted.iter().all(|rule| held.as_slice().contains(rule)) {
            return None;
        }
        Some(Intent::merge(&*view.look_up(id_of(&CLUSTER_ROLE), key)?, typed!(ClusterRole { rules: wanted })))
    }))
}
