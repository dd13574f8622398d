//! What people see of a DaemonSet.

use api_json::{Value, json};
use server_scheduler::Fit;

use super::set::{Places, Set};
use crate::{Intent, Plan, View};

/// Plans the status.
pub(super) fn report(set: &Set<'_>, view: &View, places: &Places<'_>, now_us: i64, plan: &mut Plan) {
    let (mut desired, mut scheduled, mut misplaced, mut ready, mut updated, mut available) = (0, 0, 0, 0, 0, 0);
    for node in view.nodes.values() {
        let pod = places.get(node.name.as_str()).and_then(|pods| pods.first());
        if set.daemon.fit(node) != Fit::Wanted {
            misplaced += i64::from(pod.is_some());
            continue;
        }
        desired += 1;
        let Some(pod) = pod else { continue };
        scheduled += 1;
        ready += i64::from(pod.ready_since_us.is_some());
        available += i64::from(set.is_available(pod, now_us));
        updated += i64::from(set.is_updated(pod));
        // A pod that is ready becomes available by the passing of time alone.
        let due = pod.ready_since_us.map(|since| since + set.min_ready_s * 1_000_000);
        if let Some(at) = due.filter(|at| *at > now_us) {
            plan.again_at(at);
        }
    }
    let own = set.workload.meta;
    let mut wanted = json!({
        "desiredNumberScheduled": desired, "currentNumberScheduled": scheduled, "numberMisscheduled": misplaced,
        "numberReady": ready, "observedGeneration": own.generation,
    });
    let others = [
        ("updatedNumberScheduled", updated),
        ("numberAvailable", available),
        ("numberUnavailable", desired - available),
    ];
    for (field, value) in others {
        wanted[field] = if value == 0 { Value::Null } else { value.into() };
    }
    let old = &set.workload.object["status"];
    let is_as_told = |field: &str, value: &Value| old[field].as_i64().unwrap_or(0) == value.as_i64().unwrap_or(0);
    if !wanted.as_object().into_iter().flatten().all(|(field, value)| is_as_told(field, value)) {
        let patch = json!({"metadata": {"uid": own.uid}, "status": wanted});
        plan.push(Intent::PatchStatus { target: set.workload.target(), at: None, patch });
    }
}
