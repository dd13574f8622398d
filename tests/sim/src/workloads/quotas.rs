//! Users create and delete pods under a quota, through all members at once.

use api_json::json;
use raft_state::Snapshot;

use super::scenario::{Call, PODS, Resource, Scenario};
use crate::common::rng::Rng;

/// Without nodes a deleted pod is gone at once, and the quota is contended all the time.
pub static SCENARIO: Scenario = Scenario { name: "quotas", nodes: 0, setup, act, waits_for };

/// The quota's limit.
pub const PODS_MAX: usize = 2;
const QUOTAS: Resource = ("", "resourcequotas");
const ACCOUNTS: Resource = ("", "serviceaccounts");
/// The pods' ServiceAccount. It is made once the quota is in force, so a member that admits a pod
/// knows the quota.
const ACCOUNT: &str = "limited";

fn setup(_: &mut Rng) -> Vec<Call> {
    vec![SCENARIO.create(QUOTAS, "pods", json!({"spec": {"hard": {"pods": PODS_MAX.to_string()}}}))]
}

fn act(rng: &mut Rng, snapshot: &Snapshot) -> Option<Call> {
    SCENARIO.list(QUOTAS, snapshot).next()?.status.get("used")?;
    if !SCENARIO.list(ACCOUNTS, snapshot).any(|account| account.metadata.name == ACCOUNT) {
        return Some(SCENARIO.create(ACCOUNTS, ACCOUNT, json!({})));
    }
    if rng.permille(350) {
        return SCENARIO.delete_any_pod(rng, snapshot);
    }
    let mut pod = SCENARIO.template();
    pod["spec"]["serviceAccountName"] = ACCOUNT.into();
    Some(SCENARIO.create(PODS, &format!("pod-{}", rng.below(20)), pod))
}

fn waits_for(snapshot: &Snapshot) -> Option<String> {
    let pods = SCENARIO.list(PODS, snapshot).len().to_string();
    SCENARIO.unless(QUOTAS, snapshot, |quota| quota.status["used"]["pods"] == pods.as_str())
}
