//! A change to the status of a definition.

use api_json::{Map, Value, json, to_value};
use api_kinds::apiextensions::{CUSTOM_RESOURCE_DEFINITION, Condition, Crd};
use api_kinds::time;

use crate::{Intent, Key, Now, View};

/// Collects conditions and fields for one patch.
pub(super) struct StatusPatch<'a> {
    crd: &'a Crd,
    now_us: i64,
    /// Those that differ from the definition's.
    conditions: Vec<Condition>,
    fields: Map,
}

impl<'a> StatusPatch<'a> {
    pub(super) fn new(crd: &'a Crd, now: &Now) -> Self {
        Self { crd, now_us: now.wall_us, conditions: Vec::new(), fields: Map::new() }
    }

    pub(super) fn set_field(&mut self, name: &str, value: Value) {
        self.fields.insert(name, value);
    }

    /// Sets a condition for the current generation.
    pub(super) fn set_condition(&mut self, ty: &str, holds: bool, reason: &str, message: &str) {
        let (status, observed_generation) = (if holds { "True" } else { "False" }, self.crd.metadata.generation);
        let same_status = self.crd.conditions().iter().find(|old| old.ty == ty && old.status == status);
        if same_status.is_some_and(|old| {
            (&*old.reason, &*old.message, old.observed_generation) == (reason, message, observed_generation)
        }) {
            return;
        }
        let since =
            same_status.and_then(|old| old.last_transition_time.clone()).unwrap_or_else(|| time::rfc3339(self.now_us));
        let [ty, status, reason, message] = [ty, status, reason, message].map(str::to_owned);
        self.conditions.push(Condition {
            ty,
            status,
            last_transition_time: Some(since),
            reason,
            message,
            observed_generation,
        });
    }

    /// The request; `None` when nothing changes.
    pub(super) fn intent(mut self, view: &View) -> Option<Intent> {
        if self.conditions.is_empty() && self.fields.is_empty() {
            return None;
        }
        let mut all = self.crd.conditions().to_vec();
        for condition in self.conditions {
            match all.iter_mut().find(|old| old.ty == condition.ty) {
                Some(old) => *old = condition,
                None => all.push(condition),
            }
        }
        self.fields.insert("conditions", to_value(all).ok()?);
        let meta = view.meta(&CUSTOM_RESOURCE_DEFINITION, &Key::new("", self.crd.name()))?;
        Some(Intent::patch_status(&CUSTOM_RESOURCE_DEFINITION, meta, json!({"status": self.fields})))
    }
}
