//! The status of a pod with real containers.

use api_json::{Value, json};
use api_kinds::path::{has, is_true, items, remove, set, text};
use api_kinds::pod::qos_class;
use api_kinds::time::rfc3339;

use super::observed::{Instance, Observed, State, Target};
use super::progress::Progress;
use crate::spec::containers::{self, Container, Role};

/// A failed pull shows as `ErrImagePull` for this time, which people and pollers notice, then as `ImagePullBackOff`.
pub const PULL_ERROR_SHOWN_US: i64 = 4_000_000;
/// Conditions that the node removes when they no longer hold.
const TRANSIENT: [&str; 2] = ["PodResizePending", "PodResizeInProgress"];

/// What a status needs beside the pod and its observed state.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The last status: times and addresses carry over.
    pub previous: &'a Value,
    /// The node's address.
    pub host_ip: &'a str,
    /// The runtime's name, the scheme of container ids.
    pub runtime: &'a str,
    /// Reason and message of a resize that the node has no room for.
    pub resize_pending: Option<&'a (&'static str, String)>,
    /// The time.
    pub now_us: i64,
}

/// The fields and conditions of a pod's status that the node owns.
pub fn status(pod: &Value, observed: &Observed, context: Context<'_>) -> Value {
    let progress = Progress::new(pod, observed);
    // Controllers replace a pod whose phase is final: by then nothing of it may run.
    let outcome = progress.outcome().filter(|phase| observed.released || pod["status"]["phase"] == *phase);
    Reporter { progress, context, outcome }.status()
}

/// The stored status with the node's part replaced. Fields and conditions of other writers stay.
pub fn merge(stored: &Value, ours: &Value) -> Value {
    let mut conditions = items(ours, "conditions").to_vec();
    let foreign = |condition: &&Value| {
        !TRANSIENT.contains(&text(condition, "type")) && find(ours, text(condition, "type")).is_none()
    };
    conditions.extend(items(stored, "conditions").iter().filter(foreign).cloned());
    let mut merged = if stored.is_object() { stored.clone() } else { json!({}) };
    for (field, value) in ours.as_object().into_iter().flatten() {
        set(&mut merged, field, value.clone());
    }
    remove(&mut merged, "nominatedNodeName");
    merged["conditions"] = conditions.into();
    merged
}

/// The containers that have begun to wait for a reason, such as `CrashLoopBackOff`, between two statuses.
pub fn newly_waiting<'a>(pod: &'a Value, reason: &str, before: &Value, after: &Value) -> Vec<Container<'a>> {
    let waits = |container: &Container<'_>, status| {
        container.status(status).is_some_and(|entry| text(&entry["state"]["waiting"], "reason") == reason)
    };
    containers::all(pod).filter(|c| waits(c, after) && !waits(c, before)).collect()
}

/// The condition of a type in a status.
pub fn find<'a>(status: &'a Value, kind: &str) -> Option<&'a Value> {
    items(status, "conditions").iter().find(|condition| text(condition, "type") == kind)
}

struct Reporter<'a> {
    progress: Progress<'a>,
    context: Context<'a>,
    /// The final phase, once the pod has reached it.
    outcome: Option<&'static str>,
}

impl Reporter<'_> {
    fn status(&self) -> Value {
        let (Progress { pod, observed, .. }, Context { previous, host_ip, now_us, .. }) =
            (&self.progress, self.context);
        let running = self.progress.of_role(Role::App).all(|container| self.progress.latest(container).is_some());
        let mut status = json!({
            "phase": self.outcome.unwrap_or(if running { "Running" } else { "Pending" }),
            "conditions": self.conditions(),
            "hostIP": host_ip,
            "hostIPs": [{"ip": host_ip}],
            "startTime": previous["startTime"].as_str().map_or_else(|| rfc3339(now_us), str::to_owned),
            "qosClass": pod["status"]["qosClass"].as_str().unwrap_or_else(|| qos_class(&pod["spec"])),
            "observedGeneration": pod["metadata"]["generation"],
        });
        if let Some(ips) = observed.sandbox().map(|sandbox| &sandbox.ips).filter(|ips| !ips.is_empty()) {
            status["podIP"] = json!(ips[0]);
            status["podIPs"] = ips.iter().map(|ip| json!({"ip": ip})).collect();
        } else {
            status["podIP"] = previous["podIP"].clone();
            status["podIPs"] = previous["podIPs"].clone();
        }
        if let Some(kill) = observed.kill.as_ref().filter(|_| self.outcome.is_some()) {
            status["reason"] = json!(kill.reason);
            status["message"] = json!(kill.message);
        }
        for list in [Role::Init, Role::App, Role::Ephemeral].map(Role::status_list) {
            let mut listed: Vec<_> = containers::all(pod).filter(|c| c.role.status_list() == list).collect();
            if list != Role::Init.status_list() {
                listed.sort_by_key(|container| container.name);
            }
            if !listed.is_empty() {
                status[list] = listed.into_iter().map(|container| self.container(container)).collect();
            }
        }
        without_blanks(status)
    }

    fn conditions(&self) -> Vec<Value> {
        let Progress { pod, observed, .. } = self.progress;
        let unless = |kind, problem: Option<(&str, String)>| {
            let (reason, message) = problem.clone().unwrap_or_default();
            self.condition(kind, problem.is_none(), reason, &message)
        };
        let mut conditions = vec![
            self.condition("PodReadyToStartContainers", observed.sandbox().is_some(), "", ""),
            match self.outcome {
                Some("Succeeded") => self.condition("Initialized", true, "PodCompleted", ""),
                _ => unless("Initialized", self.uninitialized()),
            },
            unless("Ready", self.unready().or_else(|| self.closed_gate())),
            unless("ContainersReady", self.unready()),
            self.condition("PodScheduled", true, "", ""),
        ];
        if let Some(kill) = observed.kill.as_ref().filter(|kill| kill.disruption) {
            conditions.push(self.condition("DisruptionTarget", true, "TerminationByKubelet", &kill.message));
        }
        if let Some((reason, message)) = self.context.resize_pending {
            conditions.push(self.condition("PodResizePending", true, reason, message));
        }
        if let Some(instance) = super::resize::in_progress(pod, observed) {
            let failure = observed.failures.get(&Target::Id(instance.id.clone()));
            let (reason, message) = failure.map(|failure| ("Error", failure.message.as_str())).unwrap_or_default();
            conditions.push(self.condition("PodResizeInProgress", true, reason, message));
        }
        conditions
    }

    fn condition(&self, kind: &str, holds: bool, reason: &str, message: &str) -> Value {
        let status = if holds { "True" } else { "False" };
        let unchanged = find(self.context.previous, kind).filter(|before| text(before, "status") == status);
        let since = unchanged.and_then(|before| before["lastTransitionTime"].as_str());
        without_blanks(json!({
            "type": kind, "status": status, "reason": reason, "message": message,
            "lastTransitionTime": since.map_or_else(|| rfc3339(self.context.now_us), str::to_owned),
            "observedGeneration": self.progress.pod["metadata"]["generation"],
        }))
    }

    fn uninitialized(&self) -> Option<(&'static str, String)> {
        if self.progress.of_role(Role::App).any(|container| self.progress.latest(container).is_some()) {
            return None;
        }
        let names = names(self.progress.pending_init().into_iter())?;
        Some(("ContainersNotInitialized", format!("containers with incomplete status: [{names}]")))
    }

    fn unready(&self) -> Option<(&'static str, String)> {
        if let Some(phase) = self.outcome {
            return Some((if phase == "Succeeded" { "PodCompleted" } else { "PodFailed" }, String::new()));
        }
        let serving = self.progress.of_role(Role::Sidecar).chain(self.progress.of_role(Role::App));
        let names = names(serving.filter(|container| !self.is_ready(*container)))?;
        Some(("ContainersNotReady", format!("containers with unready status: [{names}]")))
    }

    fn closed_gate(&self) -> Option<(&'static str, String)> {
        let pod = self.progress.pod;
        let mut gates = items(&pod["spec"], "readinessGates").iter().map(|gate| text(gate, "conditionType"));
        let closed = gates.find(|gate| find(&pod["status"], gate).is_none_or(|c| text(c, "status") != "True"))?;
        Some(("ReadinessGatesNotReady", format!("the status of pod readiness gate {closed:?} is not \"True\"")))
    }

    fn is_ready(&self, container: Container<'_>) -> bool {
        self.progress.latest(container).is_some_and(|instance| match container.role {
            Role::Init => instance.state == State::Exited && instance.exit_code == 0,
            Role::Sidecar | Role::App => self.progress.started(container) && instance.health.ready,
            Role::Ephemeral => false,
        })
    }

    fn container(&self, container: Container<'_>) -> Value {
        let mut history = self.progress.observed.history(container.name);
        let (latest, before) = (history.next(), history.next());
        let (state, last) = match (latest, self.waiting(container, latest)) {
            (Some(instance), _) if instance.alive() => {
                (json!({"running": {"startedAt": rfc3339(instance.started_us)}}), before)
            }
            (_, Some((reason, message))) => {
                (json!({"waiting": without_blanks(json!({"reason": reason, "message": message}))}), latest)
            }
            (Some(instance), None) => (self.terminated(instance), before),
            (None, None) => (self.never_started(), None),
        };
        let mounts: Vec<_> = items(container.spec, "volumeMounts").iter().map(mount_status).collect();
        let mut status = without_blanks(json!({
            "name": container.name,
            "state": state,
            "lastState": last.map_or_else(|| json!({}), |instance| self.terminated(instance)),
            "ready": self.is_ready(container),
            "started": self.progress.started(container),
            "restartCount": latest.map_or(0, |instance| instance.attempt),
            "image": latest.map_or(text(container.spec, "image"), |instance| instance.image.as_str()),
            "containerID": latest.map(|instance| self.id(instance)),
            "allocatedResources": container.spec["resources"]["requests"],
            "resources": latest.map(|instance| instance.resources.clone()),
            "volumeMounts": (!mounts.is_empty()).then_some(mounts),
        }));
        status["imageID"] = json!(latest.map_or("", |instance| instance.image_id.as_str()));
        status
    }

    /// Why a container that should start does not.
    fn waiting(&self, container: Container<'_>, latest: Option<&Instance>) -> Option<(&'static str, String)> {
        let (Progress { pod, observed, .. }, now_us) = (&self.progress, self.context.now_us);
        if self.progress.outcome().is_some() || latest.is_some_and(|ended| !self.progress.restarts(container, ended)) {
            return None;
        }
        if let Some(failure) = observed.failures.get(&Target::Container(container.name.to_owned())) {
            if failure.reason == "ErrImagePull" && now_us >= failure.at_us + PULL_ERROR_SHOWN_US {
                return Some((
                    "ImagePullBackOff",
                    format!("Back-off pulling image {}: {}", container.spec["image"], failure.message),
                ));
            }
            return Some((failure.reason, failure.message.clone()));
        }
        let backoff_s = Progress::backoff_us(container, latest?) / 1_000_000;
        let [name, namespace, uid] = ["name", "namespace", "uid"].map(|field| text(&pod["metadata"], field));
        let message = format!(
            "back-off {backoff_s}s restarting failed container={} pod={name}_{namespace}({uid})",
            container.name
        );
        (backoff_s > 0).then_some(("CrashLoopBackOff", message))
    }

    fn never_started(&self) -> Value {
        if self.outcome.is_some() && self.uninitialized().is_none() {
            let message = "The container could not be located when the pod was terminated";
            return json!({"terminated": {"exitCode": 137, "reason": "ContainerStatusUnknown", "message": message}});
        }
        let reason =
            if has(&self.progress.pod["spec"], "initContainers") { "PodInitializing" } else { "ContainerCreating" };
        let message = self.progress.observed.failures.get(&Target::Pod).map(|failure| failure.message.as_str());
        json!({"waiting": without_blanks(json!({"reason": reason, "message": message}))})
    }

    fn terminated(&self, instance: &Instance) -> Value {
        let time = |us: i64| (us > 0).then(|| rfc3339(us));
        json!({"terminated": without_blanks(json!({
            "exitCode": instance.exit_code, "reason": instance.reason, "message": instance.message,
            "startedAt": time(instance.started_us), "finishedAt": time(instance.finished_us),
            "containerID": self.id(instance),
        }))})
    }

    fn id(&self, instance: &Instance) -> String {
        format!("{}://{}", self.context.runtime, instance.id)
    }
}

fn mount_status(mount: &Value) -> Value {
    let mut status = json!({"name": mount["name"], "mountPath": mount["mountPath"]});
    if is_true(mount, "readOnly") {
        status["readOnly"] = true.into();
        status["recursiveReadOnly"] =
            if text(mount, "recursiveReadOnly") == "Enabled" { "Enabled" } else { "Disabled" }.into();
    }
    status
}

fn names<'a>(containers: impl Iterator<Item = Container<'a>>) -> Option<String> {
    let names: Vec<_> = containers.map(|container| container.name).collect();
    (!names.is_empty()).then(|| names.join(" "))
}

fn without_blanks(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null() && value.as_str() != Some(""));
    }
    object
}
