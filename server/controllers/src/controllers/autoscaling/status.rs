//! The status of a HorizontalPodAutoscaler and its warnings, gathered during a cycle.

use api_json::{Value, json};
use api_kinds::equality::same;
use api_kinds::path::entries;
use api_kinds::time;

use crate::objects::{Object, conditions};
use crate::{Intent, Now, Target};

pub(super) const ABLE_TO_SCALE: &str = "AbleToScale";
pub(super) const SCALING_ACTIVE: &str = "ScalingActive";
pub(super) const SCALING_LIMITED: &str = "ScalingLimited";
pub(super) const SCALED_TO_ZERO: &str = "ScaledToZero";

/// What a cycle has to say.
pub(super) struct Status<'a> {
    autoscaler: Object<'a>,
    now_us: i64,
    fields: Value,
    conditions: Vec<Value>,
    warnings: Vec<Intent>,
}

impl<'a> Status<'a> {
    pub(super) fn of(autoscaler: Object<'a>, now: &Now) -> Self {
        Self {
            autoscaler,
            now_us: now.wall_us,
            fields: json!({"observedGeneration": autoscaler.meta.generation}),
            conditions: conditions::of(autoscaler.json).to_vec(),
            warnings: Vec::new(),
        }
    }

    pub(super) fn set(&mut self, field: &str, value: impl Into<Value>) {
        self.fields[field] = value.into();
    }

    pub(super) fn condition(&mut self, kind: &str, holds: bool, reason: &str, message: &str) {
        let status = if holds { "True" } else { "False" };
        let condition = json!({"type": kind, "status": status, "reason": reason, "message": message});
        conditions::set(&mut self.conditions, condition, self.now_us);
    }

    pub(super) fn warn(&mut self, reason: &'static str, message: String) {
        self.warnings.push(self.autoscaler.warning(reason, message));
    }

    /// Records the current size of the workload.
    pub(super) fn found_scale(&mut self, replicas: i64) {
        self.set("currentReplicas", json!((replicas > 0).then_some(replicas)));
        let message = "the HPA controller was able to get the target's current scale";
        self.condition(ABLE_TO_SCALE, true, "SucceededGetScale", message);
    }

    /// Records a new size.
    pub(super) fn rescaled(&mut self, replicas: i64) {
        self.set("desiredReplicas", replicas);
        self.set("lastScaleTime", time::rfc3339(self.now_us));
        let message = format!("the HPA controller was able to update the target scale to {replicas}");
        self.condition(ABLE_TO_SCALE, true, "SucceededRescale", &message);
        let (reason, verb) =
            if replicas == 0 { ("ScaledToZero", "scaled") } else { ("NotScaledToZero", "did not scale") };
        self.condition(
            SCALED_TO_ZERO,
            replicas == 0,
            reason,
            &format!("the HPA controller {verb} the workload to zero"),
        );
    }

    /// The warnings, and the write of the status if it differs.
    pub(super) fn intents(self) -> Vec<Intent> {
        let Self { autoscaler, mut fields, conditions, warnings: mut intents, .. } = self;
        fields["conditions"] = conditions.into();
        let patch = json!({"metadata": {"uid": autoscaler.meta.uid}, "status": fields});
        if entries(&patch, "status").any(|(field, value)| !same(&autoscaler.status()[field], value)) {
            let target = Target::of(autoscaler.kind, &autoscaler.meta.namespace, &autoscaler.meta.name);
            intents.push(Intent::PatchStatus { target, at: None, patch });
        }
        intents
    }
}
