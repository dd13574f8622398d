//! `spec.podFailurePolicy`: which failed pods count, and which fail their index or the Job.

use api_json::Value;
use api_kinds::path::{has, items, text};

use super::spec::Job;
use crate::objects::{JobPod, Pod};

/// The action for a failed pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FailureAction {
    /// It counts towards the backoff limits.
    Count,
    /// It does not count.
    Ignore,
    /// It fails its index, whatever the index's backoff limit.
    FailIndex,
    /// It fails the Job, with this message.
    FailJob(String),
}

/// The action of the first rule that a failed pod matches.
pub(super) fn action(job: &Job<'_>, pod: &Pod) -> FailureAction {
    let Some(facts) = &pod.job else { return FailureAction::Count };
    for (index, rule) in items(&job.spec["podFailurePolicy"], "rules").iter().enumerate() {
        let Some(matched) = matched(rule, pod, facts) else { continue };
        match text(rule, "action") {
            "Ignore" => return FailureAction::Ignore,
            "FailIndex" => return FailureAction::FailIndex,
            "Count" => return FailureAction::Count,
            "FailJob" => return FailureAction::FailJob(format!("{matched} matching FailJob rule at index {index}")),
            _ => {}
        }
    }
    FailureAction::Count
}

/// Matches a pod with a rule. Returns the part of the message that says what matched.
fn matched(rule: &Value, pod: &Pod, facts: &JobPod) -> Option<String> {
    let pod = format!("{}/{}", pod.meta.namespace, pod.meta.name);
    if has(rule, "onExitCodes") {
        let (wanted, values) = (&rule["onExitCodes"], items(&rule["onExitCodes"], "values"));
        let is_selected = |name: &str| !has(wanted, "containerName") || text(wanted, "containerName") == name;
        let is_listed = |code: i64| values.iter().any(|value| value.as_i64() == Some(code));
        let matches = |code| is_listed(code) == (text(wanted, "operator") == "In");
        let (name, code) = facts.exit_codes.iter().find(|(name, code)| is_selected(name) && matches(*code))?;
        return Some(format!("Container {name} for pod {pod} failed with exit code {code}"));
    }
    let patterns = items(rule, "onPodConditions");
    let matches = |kind: &str, status: &str| {
        patterns.iter().any(|pattern| text(pattern, "type") == kind && text(pattern, "status") == status)
    };
    let (kind, _) = facts.conditions.iter().find(|(kind, status)| matches(kind, status))?;
    Some(format!("Pod {pod} has condition {kind}"))
}
