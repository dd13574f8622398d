//! Updates of a pod's status: what they keep, and their validation (`ValidatePodStatusUpdate`).

mod devices;

use std::collections::BTreeMap;
use std::net::IpAddr;

use api_json::Value;
use api_types::core::{
    Container, ContainerRestartRule, ContainerStatus, ContainerUser, HostIP, ImageVolumeStatus,
    LinuxContainerUser, Pod, PodCondition, PodIP, PodSpec, PodStatus, RestartPolicy,
    VolumeMountStatus,
};
use api_types::meta::ObjectMeta;
use api_types::{ListOf, View};

use super::annotations;
use super::field_formats::{STATUS_LISTS, all_containers, validate_id};
use crate::accessors::by_name;
use crate::defaults::Defaults;
use crate::findings::Findings;
use crate::kind::keep_all_but_status;
use crate::validation::{Cursor, findings_of};
use crate::{Causes, names};

const NEGATIVE: &str = "must be a non-negative integer";
/// Kubernetes' limit.
const IMAGE_REF_BYTES_MAX: usize = 256;

/// Keeps the spec and the owners, and those fields of the status that an older client would drop.
pub(super) fn prepare(new: &mut Value, old: &Value) {
    keep_all_but_status(new, old);
    let new = Pod::of_mut(new);
    let old = Pod::of(old);
    if let Some(metadata) = new.get_mut(Pod::METADATA) {
        metadata.copy_from(old.metadata(), ObjectMeta::OWNER_REFERENCES);
    }

    let status = new.status_mut();
    let before = old.status();
    for field in [
        PodStatus::QOS_CLASS.untyped(),
        PodStatus::RESOURCE_CLAIM_STATUSES.untyped(),
        PodStatus::EXTENDED_RESOURCE_CLAIM_STATUS.untyped(),
        PodStatus::OBSERVED_GENERATION.untyped(),
    ] {
        if !status.has(field) {
            status.copy_from(before, field);
        }
    }

    // The nth new condition of a type is paired with the nth old one. Each list is reversed, so
    // that `pop` yields the old conditions in order.
    let mut generations: BTreeMap<&str, Vec<Option<i64>>> = BTreeMap::new();
    for condition in before.conditions().iter().rev() {
        generations.entry(condition.type_()).or_default().push(condition.observed_generation());
    }
    for condition in status.each_mut(PodStatus::CONDITIONS) {
        let old_generation = generations.get_mut(condition.type_()).and_then(Vec::pop).flatten();
        if let Some(generation) = old_generation {
            condition.default_number(PodCondition::OBSERVED_GENERATION, generation);
        }
    }
}

/// Findings about an update of a pod's status.
pub(super) fn validate(new: &Value, old: &Value) -> Causes {
    findings_of::<Pod>(new, |pod, findings| {
        let status = pod.field(Pod::STATUS);
        let old = Pod::of(old);
        let spec = old.spec();
        let before = old.status();

        let metadata = pod.field(Pod::METADATA);
        if metadata.annotations() != old.metadata().annotations() {
            annotations::validate_update(
                metadata.field(ObjectMeta::ANNOTATIONS),
                old.metadata().annotations(),
                findings,
            );
            annotations::validate(metadata.field(ObjectMeta::ANNOTATIONS), spec, findings);
        }

        for condition in status.field(PodStatus::CONDITIONS).items() {
            condition.field(PodCondition::OBSERVED_GENERATION).within(0.., NEGATIVE, findings);
            let kind = condition.type_();
            if !["PodScheduled", "Ready", "Initialized"].contains(&kind) {
                // Kubernetes capitalizes the field in this path.
                findings.names(condition.at.field("Type"), kind, names::qualified_name(kind));
            }
        }

        let nominated = status.field(PodStatus::NOMINATED_NODE_NAME);
        if !nominated.is_blank() && nominated.text() != before.nominated_node_name() {
            nominated.name(names::dns1123_subdomain, findings);
            if !spec.node_name().is_empty() {
                nominated
                    .forbid("may not be set on pods that are already bound to a node", findings);
            }
        }

        status.field(PodStatus::OBSERVED_GENERATION).within(0.., NEGATIVE, findings);
        status.immutable(PodStatus::QOS_CLASS, before, findings);
        validate_container_states(status, before, spec, findings);
        devices::validate(status, spec, findings);
        validate_pod_and_host_ips(status, findings);
        for list in STATUS_LISTS {
            for container in status.field(list).items() {
                validate_user_and_mounts(container, spec, findings);
            }
        }
    })
}

fn validate_container_states(
    status: Cursor<'_, PodStatus>,
    before: &PodStatus,
    spec: &PodSpec,
    findings: &mut Findings,
) {
    // A rule with this action may restart any container, whatever its own policy.
    let mut rules = all_containers(spec).flat_map(Container::restart_policy_rules);
    if !rules.any(|rule| rule.action() == "RestartAllContainers") {
        for (list, containers) in [
            (PodStatus::CONTAINER_STATUSES, spec.containers()),
            (PodStatus::INIT_CONTAINER_STATUSES, spec.init_containers()),
        ] {
            validate_transitions(
                status.field(list),
                before.get(list),
                containers,
                spec.restart_policy(),
                findings,
            );
        }
    }

    // Ephemeral containers never restart.
    let ephemeral = PodStatus::EPHEMERAL_CONTAINER_STATUSES;
    validate_transitions(
        status.field(ephemeral),
        before.get(ephemeral),
        ListOf::absent(),
        None,
        findings,
    );
}

fn validate_pod_and_host_ips(status: Cursor<'_, PodStatus>, findings: &mut Findings) {
    let pod_ips = status.field(PodStatus::POD_IPS);
    validate_addresses(pod_ips, findings);
    validate_primary_address(pod_ips, status.pod_ip(), findings);

    let host_ips = status.field(PodStatus::HOST_IPS);
    if let Some(first) = host_ips.items().next().filter(|first| first.ip() != status.host_ip()) {
        findings.invalid(first.at.child(HostIP::IP), first.ip(), "must be equal to `hostIP`");
    }
    validate_addresses(host_ips.cast(), findings);
}

/// A terminated container must stay terminated, unless its policy restarts it.
fn validate_transitions(
    new: Cursor<'_, ListOf<ContainerStatus>>,
    old: &[ContainerStatus],
    containers: &ListOf<Container>,
    pod_policy: Option<RestartPolicy>,
    findings: &mut Findings,
) {
    let statuses = by_name(&new, ContainerStatus::NAME);
    let specs = by_name(containers, Container::NAME);
    for (index, before) in old.iter().enumerate() {
        let Some(ended) = before.state().terminated().present() else { continue };
        let is_revived =
            statuses.get(before.name()).is_some_and(|now| !now.state().terminated().is_present());
        let exit_code = ended.exit_code().unwrap_or(0);
        let spec = specs.get(before.name());
        if is_revived && !spec.is_some_and(|spec| may_restart(spec, pod_policy, exit_code)) {
            let message = "may not be transitioned to non-terminated state";
            findings.forbidden(new.at.index(index).child(ContainerStatus::STATE), message);
        }
    }
}

fn may_restart(container: &Container, pod_policy: Option<RestartPolicy>, exit_code: i64) -> bool {
    let matches = |rule: &ContainerRestartRule| {
        let is_listed = rule.exit_codes().values().iter().any(|code| code == Some(exit_code));
        is_listed == (rule.exit_codes().operator() == "In")
    };
    if container.restart_policy_rules().iter().any(matches) {
        return true;
    }

    match RestartPolicy::parse(container.restart_policy()).or(pod_policy) {
        Some(RestartPolicy::Always) => true,
        // A container that a failed probe has stopped is restarted whatever its exit code.
        Some(RestartPolicy::OnFailure) => {
            exit_code != 0
                || container.liveness_probe().is_present()
                || container.startup_probe().is_present()
        }
        Some(RestartPolicy::Never) | None => false,
    }
}

fn validate_user_and_mounts(
    container: Cursor<'_, ContainerStatus>,
    spec: &PodSpec,
    findings: &mut Findings,
) {
    let user = container.field(ContainerStatus::USER);
    let linux = user.field(ContainerUser::LINUX);
    if spec.os().name() == "windows" {
        linux.forbid("cannot be set for a windows pod", findings);
    } else {
        let message = "must be between 0 and 4294967295, inclusive";
        linux.field(LinuxContainerUser::UID).within(0..=i64::from(u32::MAX), message, findings);
        validate_id(linux.field(LinuxContainerUser::GID), findings);
        for group in linux.field(LinuxContainerUser::SUPPLEMENTAL_GROUPS).items() {
            validate_id(group, findings);
        }
    }

    for mount in container.field(ContainerStatus::VOLUME_MOUNTS).items() {
        if let Some(image) = mount.volume_status().image().present() {
            let at = mount.at.child(VolumeMountStatus::VOLUME_STATUS);
            let image =
                Cursor::<ImageVolumeStatus>::new(image.json(), at.field("imageVolumeStatus"));
            image
                .field(ImageVolumeStatus::IMAGE_REF)
                .require("imageRef must not be empty", findings);
            image.field(ImageVolumeStatus::IMAGE_REF).max_bytes(IMAGE_REF_BYTES_MAX, findings);
        }
    }
}

/// Findings about `podIPs`, or `hostIPs`, which has the same fields.
fn validate_addresses(list: Cursor<'_, ListOf<PodIP>>, findings: &mut Findings) {
    const ONE_EACH: &str = "may specify no more than one IP for each IP family";
    for address in list.items() {
        findings.names(address.at, address.ip(), names::legacy_ip_address(address.ip()));
    }
    if list.len() <= 1 {
        return;
    }

    if let Some((index, ip)) =
        list.iter().map(PodIP::ip).enumerate().find(|(_, ip)| ip.parse::<IpAddr>().is_err())
    {
        findings.internal(
            list.at,
            &format!("failed to check for dual stack with error:invalid IP[{index}]: {ip}"),
        );
        return list.invalid(ONE_EACH, findings);
    }

    let ipv6_count = list.iter().filter(|address| address.ip().contains(':')).count();
    let ipv4_count = list.len() - ipv6_count;
    if ipv4_count > 1 || ipv6_count > 1 {
        list.invalid(ONE_EACH, findings);
    }
}

/// `podIP` is the first of `podIPs`.
fn validate_primary_address(
    list: Cursor<'_, ListOf<PodIP>>,
    pod_ip: &str,
    findings: &mut Findings,
) {
    if pod_ip.is_empty() != list.is_empty() {
        list.invalid("podIP and podIPs must either both be set or both be unset", findings);
    } else if let Some(first) = list.items().next().filter(|first| first.ip() != pod_ip) {
        findings.invalid(first.at.child(PodIP::IP), first.ip(), "must be equal to `podIP`");
    }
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
            let found = validate(
                &pod(json!({"running": {}})),
                &pod(json!({"terminated": {"exitCode": code}})),
            );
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
            assert_eq!(
                validate(&json!({"status": status}), &json!({"status": {}})).len(),
                expected,
                "{status}"
            );
        };
        check(json!({"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}]}), 0);
        check(json!({"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.2"}]}), 1);
        check(json!({"podIP": "10.0.0.1"}), 1);
        check(json!({"podIP": "x", "podIPs": [{"ip": "x"}]}), 1);
    }
}
