//! Validation of a pod's status (`ValidatePodStatusUpdate`).

use std::net::IpAddr;

use api_json::Value;
use api_types::core::{
    Container, ContainerStateTerminated, ContainerStatus, Pod, PodIP, PodPhase, PodStatus, RestartPolicy,
};
use api_types::{ListOf, View};

use crate::findings::Findings;
use crate::path::by_name;
use crate::validation::{Cursor, findings_of};
use crate::{Causes, names};

/// Findings about an update of a pod's status.
pub(super) fn validate(new: &Value, old: &Value) -> Causes {
    findings_of::<Pod>(new, |pod, findings| {
        let (status, old) = (pod.field(Pod::STATUS), Pod::of(old));
        let (spec, before) = (old.spec(), old.status());
        for condition in status.field(PodStatus::CONDITIONS).items() {
            let kind = condition.type_();
            if !["PodScheduled", "Ready", "Initialized"].contains(&kind) {
                findings.names(condition.at.field("Type"), kind, names::qualified_name(kind));
            }
        }
        let nominated = status.field(PodStatus::NOMINATED_NODE_NAME);
        if nominated.text() != before.nominated_node_name() {
            nominated.optional_name(names::dns1123_subdomain, findings);
        }
        status.field(PodStatus::OBSERVED_GENERATION).within(0.., "must be a non-negative integer", findings);
        status.immutable(PodStatus::QOS_CLASS, before, findings);
        // The pod's restart policy does not hold for ephemeral containers.
        for (list, containers, policy) in [
            (PodStatus::CONTAINER_STATUSES, spec.containers(), spec.restart_policy()),
            (PodStatus::INIT_CONTAINER_STATUSES, spec.init_containers(), spec.restart_policy()),
            (PodStatus::EPHEMERAL_CONTAINER_STATUSES, ListOf::of(spec.ephemeral_containers().json()), None),
        ] {
            transitions(status.field(list), before.get(list), containers, policy, findings);
        }
        let pod_ips = status.field(PodStatus::POD_IPS);
        if addresses(pod_ips, findings) {
            primary_address(pod_ips, status.pod_ip(), findings);
        }
        addresses(status.field(PodStatus::HOST_IPS).cast(), findings);
    })
}

/// A container that ended stays ended, unless it is to be restarted.
fn transitions(
    new: Cursor<'_, ListOf<ContainerStatus>>,
    old: &[ContainerStatus],
    containers: &ListOf<Container>,
    pod_policy: Option<RestartPolicy>,
    findings: &mut Findings,
) {
    let (statuses, specs) = (by_name(&new, ContainerStatus::NAME), by_name(containers, Container::NAME));
    for (index, before) in old.iter().enumerate() {
        let Some(ended) = before.state().terminated().present() else { continue };
        let is_revived = statuses.get(before.name()).is_some_and(|now| !now.state().terminated().is_present());
        let container = specs.get(before.name()).copied().unwrap_or(Container::absent());
        if is_revived && !may_restart(container, pod_policy, ended) {
            let message = "may not be transitioned to non-terminated state";
            findings.forbidden(new.at.index(index).child(ContainerStatus::STATE), message);
        }
    }
}

fn may_restart(container: &Container, pod_policy: Option<RestartPolicy>, ended: &ContainerStateTerminated) -> bool {
    !container.restart_policy_rules().is_empty()
        || match RestartPolicy::parse(container.restart_policy()).or(pod_policy) {
            Some(RestartPolicy::Always) => true,
            Some(RestartPolicy::OnFailure) => ended.exit_code().unwrap_or(0) != 0,
            Some(RestartPolicy::Never) | None => false,
        }
}

/// Findings about `podIPs`, or `hostIPs`, which has the same fields. Returns whether their families can be told.
fn addresses(list: Cursor<'_, ListOf<PodIP>>, findings: &mut Findings) -> bool {
    const ONE_EACH: &str = "may specify no more than one IP for each IP family";
    for address in list.items() {
        findings.names(address.at, address.ip(), names::legacy_ip_address(address.ip()));
    }
    if list.len() <= 1 {
        return true;
    }
    if let Some((index, ip)) = list.iter().map(PodIP::ip).enumerate().find(|(_, ip)| ip.parse::<IpAddr>().is_err()) {
        findings.internal(list.at, &format!("failed to check for dual stack with error:invalid IP[{index}]: {ip}"));
        list.invalid(ONE_EACH, findings);
        return false;
    }
    let families = |v6: bool| list.iter().filter(|address| address.ip().contains(':') == v6).count();
    if families(true) > 1 || families(false) > 1 {
        list.invalid(ONE_EACH, findings);
    }
    true
}

/// `podIP` is the first of `podIPs`.
fn primary_address(list: Cursor<'_, ListOf<PodIP>>, pod_ip: &str, findings: &mut Findings) {
    if pod_ip.is_empty() != list.is_empty() {
        list.invalid("podIP and podIPs must either both be set or both be unset", findings);
    } else if let Some(first) = list.items().next().filter(|first| first.ip() != pod_ip) {
        findings.invalid(first.at.child(PodIP::IP), first.ip(), "must be equal to `podIP`");
    }
}

/// Whether the pod is in a final phase.
pub(super) fn has_ended(status: &PodStatus) -> bool {
    matches!(status.phase(), Some(PodPhase::Failed | PodPhase::Succeeded))
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn a_container_that_ended_stays_ended() {
        let check = |policy: &str, code: i64, expected: usize| {
            let pod = |state: Value| {
                json!({"spec": {"restartPolicy": policy, "containers": [{"name": "c"}]},
                       "status": {"qosClass": "BestEffort", "containerStatuses": [{"name": "c", "state": state}]}})
            };
            let found = validate(&pod(json!({"running": {}})), &pod(json!({"terminated": {"exitCode": code}})));
            assert_eq!(found.len(), expected, "{policy} {code}");
        };
        check("Always", 0, 0);
        check("OnFailure", 1, 0);
        check("OnFailure", 0, 1);
        check("Never", 1, 1);
    }

    #[test]
    fn addresses_agree_with_each_other() {
        let check = |status: Value, expected: usize| {
            assert_eq!(validate(&json!({"status": status}), &json!({"status": {}})).len(), expected, "{status}");
        };
        check(json!({"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}]}), 0);
        check(json!({"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.2"}]}), 1);
        check(json!({"podIP": "10.0.0.1"}), 1);
        check(json!({"podIP": "x", "podIPs": [{"ip": "x"}]}), 1);
    }
}
