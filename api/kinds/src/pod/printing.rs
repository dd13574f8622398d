//! Table columns of a pod, with the status that `kubectl get pods` shows.

use std::collections::BTreeSet;

use api_json::Fields::{self, All, Only};
use api_json::Value;
use api_types::core::{
    Container, ContainerStateTerminated, ContainerStatus, Pod, PodCondition, PodIP, PodSpec,
    PodStatus,
};
use api_types::meta::ObjectMeta;
use api_types::{ConditionStatus, View};

use super::requests::is_sidecar;
use crate::Cell;
use crate::accessors::by_name;
use crate::kind::age;
use crate::time;

/// What the table of pods reads.
pub(super) const FIELDS: Fields = Only(&[
    (Pod::METADATA.name(), METADATA_FIELDS),
    (Pod::SPEC.name(), SPEC_FIELDS),
    (Pod::STATUS.name(), STATUS_FIELDS),
]);

const METADATA_FIELDS: Fields = Only(&[
    (ObjectMeta::NAME.name(), All),
    (ObjectMeta::CREATION_TIMESTAMP.name(), All),
    (ObjectMeta::DELETION_TIMESTAMP.name(), All),
]);

const SPEC_FIELDS: Fields = Only(&[
    (PodSpec::CONTAINERS.name(), Only(&[])),
    (
        PodSpec::INIT_CONTAINERS.name(),
        Only(&[(Container::NAME.name(), All), (Container::RESTART_POLICY.name(), All)]),
    ),
    (PodSpec::NODE_NAME.name(), All),
    (PodSpec::READINESS_GATES.name(), All),
]);

const STATUS_FIELDS: Fields = Only(&[
    (PodStatus::PHASE.name(), All),
    (PodStatus::REASON.name(), All),
    (PodStatus::CONDITIONS.name(), CONDITION_FIELDS),
    (PodStatus::CONTAINER_STATUSES.name(), CONTAINER_STATUS_FIELDS),
    (PodStatus::INIT_CONTAINER_STATUSES.name(), CONTAINER_STATUS_FIELDS),
    (PodStatus::POD_IP.name(), All),
    (PodStatus::POD_IPS.name(), All),
    (PodStatus::NOMINATED_NODE_NAME.name(), All),
]);

const CONDITION_FIELDS: Fields = Only(&[
    (PodCondition::TYPE.name(), All),
    (PodCondition::STATUS.name(), All),
    (PodCondition::REASON.name(), All),
]);

const CONTAINER_STATUS_FIELDS: Fields = Only(&[
    (ContainerStatus::NAME.name(), All),
    (ContainerStatus::STATE.name(), All),
    (ContainerStatus::LAST_STATE.name(), All),
    (ContainerStatus::READY.name(), All),
    (ContainerStatus::STARTED.name(), All),
    (ContainerStatus::RESTART_COUNT.name(), All),
]);

/// Readiness and restarts, summed over containers.
#[derive(Default)]
struct Totals {
    ready: usize,
    restarts: i64,
    last_restart_us: Option<i64>,
}

impl Totals {
    fn add_restarts(&mut self, container: &ContainerStatus) {
        self.restarts += container.restart_count().unwrap_or(0);
        self.last_restart_us =
            self.last_restart_us.max(container.last_state().terminated().finished_at().us());
    }
}

pub(super) fn cells(pod: &Value, now_us: i64) -> Vec<Cell> {
    let pod = Pod::of(pod);
    let spec = pod.spec();
    let status = pod.status();

    let mut reason = match status.reason() {
        "" => status.text(PodStatus::PHASE).unwrap_or_default().to_owned(),
        reason => reason.to_owned(),
    };
    if status
        .conditions()
        .iter()
        .any(|c| c.type_() == "PodScheduled" && c.reason() == "SchedulingGated")
    {
        reason = "SchedulingGated".to_owned();
    }

    let mut all = Totals::default();
    let mut sidecars = Totals::default();
    let initializing = scan_init_containers(pod, &mut reason, &mut all, &mut sidecars);
    if !initializing || true_conditions(status).any(|kind| kind == "Initialized") {
        all = sidecars;
        scan_containers(status, &mut reason, &mut all);
    } else {
        all.ready = sidecars.ready;
    }

    if pod.metadata().deletion_timestamp().is_present() {
        if status.reason() == "NodeLost" {
            reason = "Unknown".to_owned();
        } else if !status.is_finished() {
            reason = "Terminating".to_owned();
        }
    }

    let total =
        spec.containers().len() + spec.init_containers().iter().filter(|c| is_sidecar(c)).count();
    let restarts = match all.last_restart_us {
        Some(at) if all.restarts != 0 => {
            format!("{} ({} ago)", all.restarts, time::human_duration(now_us - at))
        }
        _ => all.restarts.to_string(),
    };
    let or_none =
        |value: &str| if value.is_empty() { "<none>".to_owned() } else { value.to_owned() };
    let ip = status.pod_ips().first().map_or_else(|| status.pod_ip(), PodIP::ip);
    vec![
        format!("{}/{total}", all.ready).into(),
        reason.into(),
        restarts.into(),
        age(pod.json(), now_us),
        or_none(ip).into(),
        or_none(spec.node_name()).into(),
        or_none(status.nominated_node_name()).into(),
        readiness_gates(pod).into(),
    ]
}

/// The types of the conditions that are true.
fn true_conditions(status: &PodStatus) -> impl Iterator<Item = &str> {
    status
        .conditions()
        .iter()
        .filter(|c| c.status() == Some(ConditionStatus::True))
        .map(PodCondition::type_)
}

/// Returns whether the pod is still initializing. If so, the first unfinished init container sets
/// `reason`.
fn scan_init_containers(
    pod: &Pod,
    reason: &mut String,
    all: &mut Totals,
    sidecars: &mut Totals,
) -> bool {
    let specs = pod.spec().init_containers();
    let named = by_name(specs, Container::NAME);
    for (index, container) in pod.status().init_container_statuses().iter().enumerate() {
        all.add_restarts(container);
        let sidecar = named.get(container.name()).is_some_and(|spec| is_sidecar(spec));
        if sidecar {
            sidecars.add_restarts(container);
        }

        let ended = container.state().terminated().present();
        if ended.is_some_and(|ended| ended.exit_code().unwrap_or(0) == 0) {
            continue;
        }
        if sidecar && container.started() == Some(true) {
            sidecars.ready += usize::from(container.ready() == Some(true));
            continue;
        }

        *reason = match (ended, container.state().waiting().reason()) {
            (Some(ended), _) => format!("Init:{}", termination_reason(ended)),
            (None, "" | "PodInitializing") => format!("Init:{index}/{}", specs.len()),
            (None, why) => format!("Init:{why}"),
        };
        return true;
    }
    false
}

fn termination_reason(ended: &ContainerStateTerminated) -> String {
    match (ended.reason(), ended.signal().unwrap_or(0)) {
        ("", 0) => format!("ExitCode:{}", ended.exit_code().unwrap_or(0)),
        ("", signal) => format!("Signal:{signal}"),
        (reason, _) => reason.to_owned(),
    }
}

fn scan_containers(status: &PodStatus, reason: &mut String, all: &mut Totals) {
    let mut running = false;
    for container in status.container_statuses().iter().rev() {
        all.add_restarts(container);
        let state = container.state();
        if !state.waiting().reason().is_empty() {
            *reason = state.waiting().reason().to_owned();
        } else if let Some(ended) = state.terminated().present() {
            *reason = termination_reason(ended);
        } else if container.ready() == Some(true) && state.running().is_present() {
            running = true;
            all.ready += 1;
        }
    }

    if reason == "Completed" && running {
        let is_ready = true_conditions(status).any(|kind| kind == "Ready");
        *reason = if is_ready { "Running" } else { "NotReady" }.to_owned();
    }
}

fn readiness_gates(pod: &Pod) -> String {
    let gates = pod.spec().readiness_gates();
    if gates.is_empty() {
        return "<none>".to_owned();
    }
    let met: BTreeSet<&str> = true_conditions(pod.status()).collect();
    format!(
        "{}/{}",
        gates.iter().filter(|gate| met.contains(gate.condition_type())).count(),
        gates.len()
    )
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    /// The row of a list, which must be that of the whole pod.
    fn row(pod: &Value) -> Vec<Cell> {
        let row = cells(&FIELDS.read(pod.to_string().as_bytes()).unwrap(), 600_000_000);
        assert_eq!(row, cells(pod, 600_000_000), "{pod}");
        row
    }

    #[test]
    fn the_wide_columns_show_a_pods_place_and_gates() {
        let mut pod = json!({
            "metadata": {"creationTimestamp": "1970-01-01T00:05:00Z"},
            "spec": {"nodeName": "n1", "readinessGates": [{"conditionType": "a"}, {"conditionType": "b"}]},
            "status": {"podIP": "10.0.0.1", "nominatedNodeName": "n2", "conditions": [{"type": "a", "status": "True"}]},
        });
        assert_eq!(row(&pod)[3..], ["5m", "10.0.0.1", "n1", "n2", "1/2"].map(Cell::from));
        pod["status"]["podIPs"] = json!([{"ip": "fd00::1"}]);
        assert_eq!(row(&pod)[4], "fd00::1");
    }

    #[test]
    fn a_pods_status_is_the_one_that_people_know() {
        let check = |pod: Value, expected: [&str; 3]| {
            let row = row(&pod);
            assert_eq!(
                [row[0].as_str(), row[1].as_str(), row[2].as_str()],
                expected.map(Some),
                "{pod}"
            );
        };
        let spec = json!({"containers": [{}, {}], "initContainers": [{"name": "i"}]});
        let running = json!({"ready": true, "state": {"running": {}}});
        check(json!({"spec": spec, "status": {"phase": "Pending"}}), ["0/2", "Pending", "0"]);
        check(
            json!({"spec": spec, "status": {"phase": "Pending", "initContainerStatuses": [{"state": {"waiting": {"reason": "PodInitializing"}}}]}}),
            ["0/2", "Init:0/1", "0"],
        );
        check(
            json!({"spec": spec, "status": {"phase": "Pending", "initContainerStatuses": [{"state": {"terminated": {"exitCode": 2}}, "restartCount": 1}]}}),
            ["0/2", "Init:ExitCode:2", "1"],
        );
        check(
            json!({"spec": spec, "status": {"phase": "Pending", "initContainerStatuses": [{"state": {"waiting": {"reason": "CrashLoopBackOff"}}}]}}),
            ["0/2", "Init:CrashLoopBackOff", "0"],
        );
        check(
            json!({"spec": spec, "status": {"phase": "Running", "containerStatuses": [
                running,
                {"restartCount": 3, "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": {"finishedAt": "1970-01-01T00:00:00Z"}}}]}}),
            ["1/2", "CrashLoopBackOff", "3 (10m ago)"],
        );
        check(
            json!({"spec": spec, "metadata": {"deletionTimestamp": "x"}, "status": {"phase": "Running", "containerStatuses": [running, running]}}),
            ["2/2", "Terminating", "0"],
        );
        check(
            json!({"spec": spec, "status": {"phase": "Succeeded", "containerStatuses": [{"state": {"terminated": {"exitCode": 0, "reason": "Completed"}}}]}}),
            ["0/2", "Completed", "0"],
        );
        check(
            json!({"spec": spec, "metadata": {"deletionTimestamp": "x"}, "status": {"phase": "Succeeded", "containerStatuses": [{"state": {"terminated": {"exitCode": 0, "reason": "Completed"}}}]}}),
            ["0/2", "Completed", "0"],
        );
        check(
            json!({"spec": spec, "status": {"phase": "Running", "containerStatuses": [running, {"state": {"terminated": {"exitCode": 0, "reason": "Completed"}}}]}}),
            ["1/2", "NotReady", "0"],
        );
        let sidecar = json!({"containers": [{}], "initContainers": [{"name": "i", "restartPolicy": "Always"}]});
        check(
            json!({"spec": sidecar, "status": {"phase": "Running", "containerStatuses": [running], "initContainerStatuses": [
                {"name": "i", "started": true, "ready": true, "state": {"running": {}}}]}}),
            ["2/2", "Running", "0"],
        );
        check(
            json!({"spec": spec, "status": {"phase": "Pending", "conditions": [{"type": "PodScheduled", "reason": "SchedulingGated"}]}}),
            ["0/2", "SchedulingGated", "0"],
        );
        check(
            json!({"spec": spec, "status": {"phase": "Failed", "reason": "Evicted"}}),
            ["0/2", "Evicted", "0"],
        );
    }
}
