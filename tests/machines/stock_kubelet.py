"""Kubernetes' own kubelet on a node, to compare with."""

import json

from cluster import BINARY, DISK_SETTINGS, FRONT_DOOR, NODES
from node_api import holds

RUNTIME_SOCKET = "/run/trireme/containerd.sock"


def kubelet_flags(nodes, node, **settings):
    """Prepares a node for a kubelet, and returns the kubelet's flags. `settings` are fields of its configuration."""
    at, ca, cgroup = nodes.folder / node, f"{nodes.folder}/trust/ca.crt", f"{nodes.cgroup}-{node}"
    (at / "kubeconfig").write_text(json.dumps({
        "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": {"server": "https://%s:%d" % FRONT_DOOR, "certificate-authority": ca}}],
        "users": [{"name": "u", "user": {"client-certificate": f"{at}/tls/{node}.crt", "client-key": f"{at}/tls/{node}.key"}}],
    }))
    (at / "kubelet.json").write_text(json.dumps({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "cgroupRoot": f"/{cgroup}",
        "containerRuntimeEndpoint": f"unix://{RUNTIME_SOCKET}", "authentication": {"x509": {"clientCAFile": ca}},
        "failCgroupV1": False, "failSwapOn": False, "evictionHard": {"memory.available": "100Mi"}, **settings,
    }))
    # The kubelet would set the whole kernel's sysctls. It gets them read-only, and is shown the values that it wants.
    nodes.shell(node, f"""for part in kernel vm; do mount --bind -o ro /proc/sys/$part /proc/sys/$part; done
        show() {{ echo $2 >/run/sysctl-$2; mount --bind /run/sysctl-$2 /proc/sys/$1; }}
        show vm/overcommit_memory 1; show kernel/panic 10; show kernel/panic_on_oops 1
        for hierarchy in $(findmnt -nlo TARGET -t cgroup,cgroup2); do mkdir -p $hierarchy/{cgroup}; done""")
    return [f"--config={at}/kubelet.json", f"--kubeconfig={at}/kubeconfig"]


def use_stock_kubelet(nodes, node, kubelet):
    """Replaces a node's agent by a kubelet, on the same containerd and pod network."""
    dns = nodes.until("/api/v1/namespaces/kube-system/services/kube-dns", bool)
    flags = kubelet_flags(nodes, node, clusterDNS=[dns["spec"]["clusterIP"]], clusterDomain="cluster.local")
    nodes.restart(node, lambda command: [BINARY, "network", *(it for it in command[2:] if "cgroup" not in it and it[2:] not in DISK_SETTINGS)])
    nodes.define(f"kubelet-{node}", node, kubelet, *flags)
    found = nodes.until(f"/api/v1/nodes/{node}", lambda found: holds(found) and "trireme" not in found["status"]["nodeInfo"]["kubeletVersion"])
    # A kubelet opens no tunnel, so masters need a route to its pods.
    nodes.shell("lan", f"ip route add {found['spec']['podCIDR']} via {NODES[node]}")
    return found["status"]["nodeInfo"]["kubeletVersion"]
