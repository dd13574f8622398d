//! Prevention of privilege escalation: users grant only rights that they hold, unless they may
//! `escalate` the role that they write, or `bind` the role that they refer to.

use std::collections::{BTreeSet, HashSet};

use api_json::Value;
use api_kinds::rbac::{CLUSTER_ROLE, ROLE};
use api_types::meta::ObjectMeta;
use api_types::rbac::{ClusterRole, RoleBinding};
use api_types::{MapOf, View};

use super::attributes::Attributes;
use super::chain::{authorize, with_policy};
use super::rbac::policy::RoleRef;
use super::rbac::rule::{Rule, go_list, uncovered};
use crate::request::Context;
use crate::{Api, Status};

/// The most combinations of verb, group, resource and name that are checked: the role `admin` has
/// about five hundred, and a request of a few kilobytes can name billions.
const PERMISSIONS_MAX: usize = 50_000;
/// The limit for those combinations times the entries of the user's own rules. It suffices to check
/// all of them against the role `admin` with many custom kinds.
const COMPARISONS_MAX: usize = 100_000_000;
/// The most missing permissions that a refusal lists: twice those of the role `admin`.
const SHOWN_MAX: usize = 1000;

/// Checks an object that is about to be written; objects other than roles and bindings pass.
pub(crate) async fn check(
    api: &Api,
    context: &Context,
    object: &Value,
    old: Option<&Value>,
) -> Result<(), Status> {
    if context.kind.group != ROLE.group
        || context.identity.is_administrator()
        || old.is_some_and(|old| differs_in_ownership_only(object, old))
    {
        return Ok(());
    }
    match context.kind.plural {
        "roles" | "clusterroles" => {
            Box::pin(check_role(api, context, ClusterRole::of(object), old.map(ClusterRole::of)))
                .await
        }
        _ => Box::pin(check_binding(api, context, RoleBinding::of(object))).await,
    }
}

/// Garbage collectors change owners and finalizers of roles whose rights they do not hold.
fn differs_in_ownership_only(new: &Value, old: &Value) -> bool {
    let new_role = ClusterRole::of(new);
    let old_role = ClusterRole::of(old);
    let new_binding = RoleBinding::of(new);
    let old_binding = RoleBinding::of(old);
    let is_same_map = |field| {
        new_role
            .metadata()
            .get::<MapOf<String>>(field)
            .iter()
            .eq(old_role.metadata().get(field).iter())
    };
    new_role.rules().as_slice() == old_role.rules().as_slice()
        && new_role.aggregation_rule() == old_role.aggregation_rule()
        && new_binding.subjects().as_slice() == old_binding.subjects().as_slice()
        && new_binding.role_ref() == old_binding.role_ref()
        && [ObjectMeta::LABELS, ObjectMeta::ANNOTATIONS].into_iter().all(is_same_map)
}

async fn check_role(
    api: &Api,
    context: &Context,
    role: &ClusterRole,
    old: Option<&ClusterRole>,
) -> Result<(), Status> {
    let name = role.metadata().name();
    let escalate = Attributes::of_kind("escalate", context.kind, "", &context.namespace, name);
    let rules = Rule::all_of(role.json());
    if authorize(api, &context.identity, escalate, context.deadline).await.allowed {
        return check_past_secrets(api, context, name, escalate, &rules).await;
    }
    check_held(api, context, name, &rules)?;

    // An aggregation rule can collect any rule of the cluster.
    let aggregates =
        |role: &ClusterRole| !role.aggregation_rule().cluster_role_selectors().is_empty();
    if (aggregates(role) || old.is_some_and(aggregates))
        && check_held(api, context, name, &Rule::everything()).is_err()
    {
        let why = "must have cluster-admin privileges to use the aggregationRule";
        return Err(Status::forbidden(context.kind, name, why));
    }
    Ok(())
}

async fn check_binding(api: &Api, context: &Context, binding: &RoleBinding) -> Result<(), Status> {
    let role = RoleRef::of(binding);
    let kind = if role.is_cluster_wide { &CLUSTER_ROLE } else { &ROLE };
    let bind = Attributes::of_kind("bind", kind, "", &context.namespace, &role.name);
    let may_bind = authorize(api, &context.identity, bind, context.deadline).await.allowed;

    let name = binding.metadata().name();
    let rules = with_policy(api, |rbac| rbac.role(&context.namespace, &role).map(<[Rule]>::to_vec));
    if may_bind {
        return check_past_secrets(api, context, name, bind, &rules.unwrap_or_default()).await;
    }
    let rules = rules.ok_or_else(|| Status::not_found(kind, &role.name))?;
    check_held(api, context, name, &rules)
}

/// The history of Secrets is granted only by a user who holds it, or has the `exemption` across the
/// cluster. In a namespace, the verb `*` on roles includes `escalate` and `bind`, so its holders
/// could give themselves what `*` leaves out.
async fn check_past_secrets(
    api: &Api,
    context: &Context,
    name: &str,
    exemption: Attributes<'_>,
    granted: &[Rule],
) -> Result<(), Status> {
    let past_secrets: Vec<Rule> = granted.iter().filter_map(Rule::past_secrets).collect();
    let cluster_wide = Attributes { namespace: "", ..exemption };
    if past_secrets.is_empty()
        || authorize(api, &context.identity, cluster_wide, context.deadline).await.allowed
    {
        return Ok(());
    }
    check_held(api, context, name, &past_secrets)
}

/// Refuses the write unless the user holds every permission of `granted`.
fn check_held(api: &Api, context: &Context, name: &str, granted: &[Rule]) -> Result<(), Status> {
    let granted_count = granted.iter().map(Rule::permission_count).fold(0, usize::saturating_add);
    if granted_count > PERMISSIONS_MAX {
        let why = format!(
            "more than {PERMISSIONS_MAX} permissions can be granted only with the verb escalate or bind"
        );
        return Err(Status::forbidden(context.kind, name, &why));
    }

    // A rule that the user holds verbatim needs no comparison.
    let identity = &context.identity;
    let (held, _) = with_policy(api, |rbac| rbac.rules_of(identity, &context.namespace));
    let held_set: HashSet<&Rule> = held.iter().collect();
    let to_compare: Vec<Rule> =
        granted.iter().filter(|rule| !held_set.contains(rule)).cloned().collect();
    let permissions: usize = to_compare.iter().map(Rule::permission_count).sum();
    let held_entries: usize = held.iter().map(Rule::entry_count).sum();
    if permissions.saturating_mul(held_entries) > COMPARISONS_MAX {
        let why = "this many permissions can be granted only with the verb escalate or bind, or by fewer roles at a time";
        return Err(Status::forbidden(context.kind, name, why));
    }

    let missing: BTreeSet<String> =
        uncovered(&held, &to_compare).iter().map(ToString::to_string).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let why = format!(
        "user {:?} (groups={}) is attempting to grant RBAC permissions not currently held:\n{}",
        identity.user,
        go_list(identity.all_groups()),
        Vec::from_iter(missing.into_iter().take(SHOWN_MAX)).join("\n"),
    );
    Err(Status::forbidden(context.kind, name, &why))
}
