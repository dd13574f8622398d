//! What people see of a StatefulSet.

use api_json::{Value, json};

use super::set::{Member, Set, is_ready, revision_of};
use crate::controllers::apps::revisions::History;
use crate::{Intent, Plan};

/// The revision that the set had before its rollout; the newest, when there is none.
pub(super) fn current<'a>(set: &Set<'a>, history: &'a History) -> &'a str {
    let told = set.workload.object["status"]["currentRevision"].as_str();
    let known = told.and_then(|told| history.revisions.iter().find(|revision| revision.meta.name == told));
    &known.unwrap_or_else(|| history.newest()).meta.name
}

/// Plans the status. So many pods of the earlier revision are about to go.
pub(super) fn report(
    set: &Set<'_>,
    history: &History,
    members: &[Member<'_>],
    replaced: i64,
    now_us: i64,
    plan: &mut Plan,
) {
    let newest = history.newest().meta.name.as_str();
    let mut current = current(set, history);
    let count = |holds: &dyn Fn(&Member<'_>) -> bool| {
        i64::try_from(members.iter().filter(|member| holds(member)).count()).unwrap_or(i64::MAX)
    };
    let of = |revision: &str| count(&|member| !member.pod.meta.deleting && revision_of(member.pod) == revision);
    let (all, ready) = (count(&|_| true), count(&|member| is_ready(member.pod)));
    let available = count(&|member| is_ready(member.pod) && set.is_available(member.pod, now_us));
    let updated = of(newest);
    let mut before = (of(current) - replaced).max(0);
    if [updated, ready, all] == [set.replicas; 3] {
        (current, before) = (newest, updated);
    }
    let old = &set.workload.object["status"];
    let mut wanted = json!({
        "observedGeneration": set.workload.meta.generation, "replicas": all, "availableReplicas": available,
        "currentRevision": current, "updateRevision": newest, "collisionCount": old["collisionCount"].as_i64().unwrap_or(0),
    });
    for (field, value) in [("readyReplicas", ready), ("currentReplicas", before), ("updatedReplicas", updated)] {
        wanted[field] = if value == 0 { Value::Null } else { value.into() };
    }
    // A count that is not there is 0.
    let is_as_told = |field: &str, value: &Value| match value {
        Value::String(_) => old[field] == *value,
        number => old[field].as_i64().unwrap_or(0) == number.as_i64().unwrap_or(0),
    };
    if !wanted.as_object().into_iter().flatten().all(|(field, value)| is_as_told(field, value)) {
        let patch = json!({"metadata": {"uid": set.workload.meta.uid}, "status": wanted});
        plan.push(Intent::PatchStatus { target: set.workload.target(), at: None, patch });
    }
    // A pod that is ready becomes available by the passing of time alone.
    let waiting = members.iter().filter(|member| is_ready(member.pod)).filter_map(|member| member.pod.ready_since_us);
    let due = waiting.map(|since| since + set.min_ready_s * 1_000_000).filter(|at| *at > now_us);
    if let Some(at) = due.min() {
        plan.again_at(at);
    }
}
