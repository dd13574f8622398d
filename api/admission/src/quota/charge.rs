//! The charge of a write: what it adds to the usage of a quota. What it frees, the controller takes off later.

use api_json::Value;
use api_kinds::Kind;
use api_kinds::pod::POD;
use api_kinds::pod::requests::Resources;
use api_types::View;
use api_types::core::{Pod, ResourceQuota};

use super::usage::{counts, usage};
use super::{pod_usage, scopes};
use crate::review::{Refusal, require};

/// The creation or update of an object.
#[derive(Clone, Copy, Debug)]
pub struct Write<'a> {
    /// Its kind.
    pub kind: &'a Kind,
    /// Empty for the object itself.
    pub subresource: &'a str,
    /// The object as it is to be.
    pub new: &'a Value,
    /// The object as it is.
    pub old: Option<&'a Value>,
}

impl Write<'_> {
    /// Whether a write of this sort can use more of any quota.
    pub fn may_consume(&self) -> bool {
        let Some(old) = self.old else { return self.kind.namespaced() };
        let is_terminating = |pod: &Value| scopes::is_terminating(Pod::of(pod));
        match (self.kind.builtin_name(), self.subresource) {
            ("Pod", "") => is_terminating(self.new) != is_terminating(old),
            ("Pod", "resize") | ("Service", "") | ("PersistentVolumeClaim", _) => true,
            _ => false,
        }
    }
}

/// Whether a quota limits anything that the object of a write may use.
pub fn binds(quota: &Value, write: &Write<'_>) -> bool {
    let quota = ResourceQuota::of(quota);
    quota.status().hard().keys().any(|name| counts(write.kind, name)) && scopes::contain(quota, write.kind, write.new)
}

/// The `status.used` of a quota after a write; `None` when it stays. A quota binds by `status.hard`, which its controller sets.
pub fn charge(quota: &Value, write: &Write<'_>, now_us: i64) -> Result<Option<Resources>, Refusal> {
    if !binds(quota, write) {
        return Ok(None);
    }
    let quota = ResourceQuota::of(quota);
    let (name, kind) = (quota.metadata().name(), write.kind);
    let hard: Resources =
        Resources::from(quota.status().hard()).iter().filter(|(name, _)| counts(kind, name)).collect();
    if kind.is(&POD) {
        let lacks: Vec<String> =
            hard.iter().filter_map(|(name, _)| pod_usage::unspecified(Pod::of(write.new), name)).collect();
        require!(lacks.is_empty(), "failed quota: {name}: must specify {}", lacks.join("; "));
    }
    let used = Resources::from(quota.status().used());
    let unknown: Vec<&str> = hard.iter().map(|(name, _)| name).filter(|name| used.get(name).is_none()).collect();
    require!(unknown.is_empty(), "status unknown for quota: {name}, resources: {}", unknown.join(","));
    let before = write.old.map(|old| usage(quota.json(), &hard, kind, old, now_us)).unwrap_or_default();
    let requested = increase(&before, &usage(quota.json(), &hard, kind, write.new, now_us));
    let mut total = used.clone();
    total.add(&requested);
    let exceeded: Vec<&str> =
        requested.iter().map(|(name, _)| name).filter(|name| total.get(name) > hard.get(name)).collect();
    // A status reports what has happened already.
    if !exceeded.is_empty() && write.subresource != "status" {
        let [requested, used, hard] = [&requested, &used, &hard].map(|list| show(list, &exceeded));
        return Err(Refusal::Forbidden(format!(
            "exceeded quota: {name}, requested: {requested}, used: {used}, limited: {hard}"
        )));
    }
    Ok((!requested.is_empty()).then_some(total))
}

pub(super) fn increase(before: &Resources, after: &Resources) -> Resources {
    let differences = after.iter().map(|(name, amount)| (name, amount.minus(before.get(name).unwrap_or_default())));
    differences.filter(|(_, difference)| difference.sign().is_gt()).collect()
}

/// `cpu=1,pods=2`
fn show(list: &Resources, names: &[&str]) -> String {
    names.iter().map(|name| format!("{name}={}", list.get(name).unwrap_or_default())).collect::<Vec<_>>().join(",")
}
