//! The Node object of a node, and its Lease.

use api_json::{Value, json};
use api_kinds::time::{rfc3339, rfc3339_micro};

/// How often a node renews its Lease: a quarter of its duration, as the kubelet.
pub const LEASE_RENEW_US: i64 = 10_000_000;
/// The duration of a Lease in seconds: the kubelet's default.
pub const LEASE_DURATION_S: i64 = 40;
/// The namespace of node Leases.
pub const LEASE_NAMESPACE: &str = "kube-node-lease";

/// The properties of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// Name of the node.
    pub name: String,
    /// Address of the node.
    pub address: String,
    /// CPU, as a quantity of cores.
    pub cpu: String,
    /// Memory, as a quantity.
    pub memory: String,
    /// The most pods that it can run.
    pub pods: u32,
    /// Version of the agent.
    pub version: String,
}

impl Machine {
    /// The Node object, for the registration.
    pub fn object(&self, now_us: i64) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {
                "name": self.name,
                "labels": {
                    "kubernetes.io/hostname": self.name,
                    "kubernetes.io/os": "linux",
                    "kubernetes.io/arch": "amd64",
                    "beta.kubernetes.io/os": "linux",
                    "beta.kubernetes.io/arch": "amd64",
                },
            },
            "spec": {},
            "status": self.status(now_us),
        })
    }

    /// The status of a healthy node.
    pub fn status(&self, now_us: i64) -> Value {
        let resources = json!({
            "cpu": self.cpu, "memory": self.memory, "pods": self.pods.to_string(), "ephemeral-storage": "100Gi",
        });
        let condition = |kind: &str, status: &str, reason: &str, message: &str| {
            json!({
                "type": kind, "status": status, "reason": reason, "message": message,
                "lastHeartbeatTime": rfc3339(now_us), "lastTransitionTime": rfc3339(now_us),
            })
        };
        json!({
            "capacity": resources,
            "allocatable": resources,
            "addresses": [
                {"type": "InternalIP", "address": self.address},
                {"type": "Hostname", "address": self.name},
            ],
            "conditions": [
                condition("MemoryPressure", "False", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
                condition("DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
                condition("PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"),
                condition("Ready", "True", "KubeletReady", "the node is ready to run pods"),
            ],
            "nodeInfo": {
                "architecture": "amd64", "operatingSystem": "linux", "osImage": "simulated", "kernelVersion": "simulated",
                "containerRuntimeVersion": "simulated://1", "kubeletVersion": self.version, "kubeProxyVersion": "",
                "machineID": self.name, "systemUUID": self.name, "bootID": self.name,
            },
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
        })
    }

    /// The node's Lease, renewed at `now_us`.
    pub fn lease(&self, node_uid: &str, now_us: i64) -> Value {
        json!({
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {
                "name": self.name,
                "namespace": LEASE_NAMESPACE,
                "ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": self.name, "uid": node_uid}],
            },
            "spec": {
                "holderIdentity": self.name,
                "leaseDurationSeconds": LEASE_DURATION_S,
                "renewTime": rfc3339_micro(now_us),
            },
        })
    }
}
