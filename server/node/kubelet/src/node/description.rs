//! What the agent says of its machine in the Node.

use std::cmp::Reverse;

use api_json::{Value, json};
use api_kinds::path::entries;
use api_kinds::quantity::Quantity;

use crate::context::Context;
use crate::cri::Image;
use crate::host::{files, machine};

/// The largest images that a Node lists, as by the kubelet.
const IMAGES_MAX: usize = 50;
/// What pods may need, and the API and the scheduler ask nodes for. In order.
const DECLARED_FEATURES: [&str; 3] =
    ["ExtendWebSocketsToKubelet", "InPlacePodVerticalScalingInitContainers", "RestartAllContainersOnContainerExits"];
/// Each pressure condition, with its reason when it does not hold and when it does.
const PRESSURES: [(&str, [&str; 2]); 3] = [
    ("MemoryPressure", ["KubeletHasSufficientMemory", "KubeletHasInsufficientMemory"]),
    ("DiskPressure", ["KubeletHasNoDiskPressure", "KubeletHasDiskPressure"]),
    ("PIDPressure", ["KubeletHasSufficientPID", "KubeletHasInsufficientPID"]),
];

/// The Node to register.
pub fn node(context: &Context) -> Value {
    let (flags, architecture) = (&context.flags, machine::architecture());
    let mut labels = json!({
        "kubernetes.io/hostname": context.name, "kubernetes.io/os": "linux", "kubernetes.io/arch": architecture,
        "beta.kubernetes.io/os": "linux", "beta.kubernetes.io/arch": architecture,
    });
    for (key, value) in &flags.node_labels {
        labels[key] = json!(value);
    }
    let annotations = json!({
        "trireme.io/local-volumes": files::shown(&flags.local_volumes_dir()),
        "volumes.kubernetes.io/controller-managed-attach-detach": "true",
    });
    let mut taints = flags.register_with_taints.clone();
    if flags.cloud_provider.is_some() {
        taints.push(
            json!({"key": "node.cloudprovider.kubernetes.io/uninitialized", "value": "true", "effect": "NoSchedule"}),
        );
    }
    let metadata = json!({"name": context.name, "labels": labels, "annotations": annotations});
    json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": {"taints": taints}, "status": machine_status(context, &Value::Null)})
}

/// The agent's part of the status, without times, as a patch of the stored one.
pub async fn status(context: &Context, stored: &Value) -> Value {
    let (mut status, state) = (machine_status(context, stored), context.node_state.borrow().clone());
    let problem = match context.runtime.problem().await {
        _ if state.shutting_down => Some("node is shutting down".to_owned()),
        Ok(problem) => problem,
        Err(error) => Some(format!("container runtime is down: {error:#}")),
    };
    let condition = |kind: &str, holds: bool, reasons: [&str; 2]| json!({"type": kind, "status": if holds { "True" } else { "False" }, "reason": reasons[usize::from(holds)], "message": null});
    let mut ready = condition("Ready", problem.is_none(), ["KubeletNotReady", "KubeletReady"]);
    ready["message"] = problem.as_deref().unwrap_or("the node is ready to run pods").into();
    status["conditions"] = PRESSURES
        .into_iter()
        .map(|(kind, reasons)| condition(kind, state.pressure.contains(kind), reasons))
        .chain([ready])
        .collect();
    status["volumesInUse"] = json!(state.volumes_in_use);
    if let Ok(mut images) = context.runtime.images().await {
        images.sort_by_key(|image| (Reverse(image.size), image.id.clone()));
        let entry =
            |image: Image| json!({"sizeBytes": image.size, "names": ([image.repo_digests, image.repo_tags].concat())});
        status["images"] = images.into_iter().take(IMAGES_MAX).map(entry).collect();
    }
    status
}

fn machine_status(context: &Context, stored: &Value) -> Value {
    let ((capacity, allocatable), runtime) = (resources(context, stored), &context.runtime.version);
    let mut status = json!({
        "capacity": capacity,
        "allocatable": allocatable,
        "daemonEndpoints": {"kubeletEndpoint": {"Port": context.flags.kubelet_port}},
        "declaredFeatures": DECLARED_FEATURES,
        "nodeInfo": {
            "architecture": machine::architecture(), "operatingSystem": "linux", "osImage": machine::os_image(),
            "kernelVersion": machine::read("/proc/sys/kernel/osrelease"), "kubeletVersion": context.version,
            "containerRuntimeVersion": format!("{}://{}", runtime.runtime_name, runtime.runtime_version.trim_start_matches('v')),
            "machineID": machine::read("/etc/machine-id"), "systemUUID": machine::read("/sys/class/dmi/id/product_uuid"),
            "bootID": machine::read("/proc/sys/kernel/random/boot_id"),
        },
    });
    if context.flags.cloud_provider.is_none() || stored.is_null() {
        status["addresses"] =
            json!([{"type": "InternalIP", "address": context.address}, {"type": "Hostname", "address": context.name}]);
    }
    status
}

/// Capacity and allocatable. Extended resources that others have put into the capacity are allocatable in full.
fn resources(context: &Context, stored: &Value) -> (Value, Value) {
    let (flags, huge_pages) = (&context.flags, machine::huge_pages());
    let cores = std::thread::available_parallelism().map_or(1, usize::from) as i64;
    let mut capacity = json!({"cpu": cores.to_string(), "pods": flags.max_pods.to_string()});
    let mut allocatable = capacity.clone();
    allocatable["cpu"] = Quantity::from_milli((cores * 1000 - reserved(context, "cpu")).max(0)).to_string().into();
    let in_pages: i64 = huge_pages.iter().map(|(_, bytes)| bytes).sum();
    let sizes = [
        ("memory", machine::memory().capacity, in_pages),
        ("ephemeral-storage", machine::disk(&flags.root_dir).0.capacity, 0),
    ];
    for (name, bytes, taken) in
        sizes.into_iter().chain(huge_pages.iter().map(|(name, bytes)| (name.as_str(), *bytes, 0)))
    {
        let kept_free: i64 =
            flags.eviction_hard.iter().filter(|t| t.signal.resource() == name).map(|t| t.reserve(bytes)).sum();
        capacity[name] = format!("{}Ki", bytes / 1024).into();
        allocatable[name] = format!("{}Ki", (bytes - taken - kept_free - reserved(context, name)).max(0) / 1024).into();
    }
    for (name, _) in
        entries(stored, "capacity").chain(entries(stored, "allocatable")).filter(|(name, _)| name.contains('/'))
    {
        allocatable[name] = stored["capacity"][name].clone();
    }
    (capacity, allocatable)
}

/// Millicores or bytes of `--system-reserved`.
pub fn reserved(context: &Context, resource: &str) -> i64 {
    let amounts = context.flags.system_reserved.iter().filter(|(name, _)| name == resource);
    amounts.map(|(_, amount)| if resource == "cpu" { amount.milli() } else { amount.value() }).sum()
}
