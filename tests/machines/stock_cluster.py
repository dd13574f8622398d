"""Stock Kubernetes on the machines of cluster.py, with its default times. Only the certificates are made by Trireme."""

import importlib
import json
import os
import sys
from collections.abc import Iterable
from pathlib import Path

import images
from cluster import FRONT_DOOR, NODES, Cluster, wait_for
from kubeadm_machines import KUBE_PROXY, cni_plugins, pod_network
from packages import cached, unpack
from stock_kubelet import RUNTIME_SOCKET, kubelet_flags

sys.path.append(str(Path(__file__).resolve().parents[1] / "suite"))
kube_apiserver = importlib.import_module("kube_apiserver")

SUBNETS = {node: f"10.244.{index}.0/24" for index, node in enumerate(NODES)}
# What runs on a node besides the kubelet. The kubelet has the node's name, as an agent has.
SERVICES = ("containerd", "kube-proxy")
# /etc and /opt are this machine's own.
CONTAINERD = """version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
grpc.address = "{socket}"
[plugins."io.containerd.grpc.v1.cri"]
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "{plugins}"
cni.conf_dir = "{networks}"
registry.config_path = "/var/lib/kubelet/certs.d"
"""


def program(name: str) -> Path:
    """That of TRIREME_PEERS, or else Debian's etcd and conda-forge's Kubernetes."""
    if (peers := os.environ.get("TRIREME_PEERS")) and Path(peers, name).exists():
        return Path(peers, name).resolve()
    if name == "etcd":
        return Path(cached("etcd", lambda root: unpack("etcd-server", root)), "usr/bin/etcd")
    package = f"kubernetes-{'server' if name in images.CONTROL_PLANE else 'node'}={images.KUBEADM}"
    return Path(cached(f"{name}-{images.KUBEADM}", lambda folder: images.from_conda(package, name, folder)), name)


class StockCluster(Cluster):
    """One control plane in `lan`. Its components and kube-proxy act as the administrator."""

    def start_masters(self, binary: Path, numbers: Iterable[int], flags: Iterable[str]) -> list[str]:
        self.issue_certificates(binary, numbers)
        at, tls = self.folder, self.folder / "m1/tls"
        self.define("etcd", "lan", program("etcd"), f"--data-dir={at}/m1/data")
        command = kube_apiserver.command(program("kube-apiserver"), tls, "http://127.0.0.1:2379", FRONT_DOOR)
        self.define("kube-apiserver", "lan", *command, *flags, f"--client-ca-file={at}/trust/ca.crt",
                    f"--tls-cert-file={tls}/apiserver.crt", f"--tls-private-key-file={tls}/apiserver.key")
        wait_for("kube-apiserver", lambda: self.shell("lan", "kubectl get --raw=/readyz || true") == "ok", pause=2)
        for name in ("kube-controller-manager", "kube-scheduler"):
            self.define(name, "lan", program(name), f"--kubeconfig={at}/admin/kubeconfig", "--leader-elect=false")
        return []

    def start_node(self, node: str, _command: object) -> None:
        at = self.folder / node
        routes = "".join(f"; ip route add {SUBNETS[other]} via {NODES[other]}" for other in NODES if other != node)
        self.shell(node, f"echo 1 >/proc/sys/net/ipv4/ip_forward{routes}")
        (at / "networks").mkdir()
        (at / "networks/pods.conflist").write_text(pod_network(SUBNETS[node]))
        (at / "containerd.toml").write_text(CONTAINERD.format(socket=RUNTIME_SOCKET, plugins=cni_plugins(), networks=at / "networks"))
        (at / "kube-proxy.json").write_text(json.dumps({**KUBE_PROXY, "clientConnection": {"kubeconfig": self.variables["KUBECONFIG"]}}))
        flags = kubelet_flags(self, node, imageGCHighThresholdPercent=100, volumePluginDir="/var/lib/kubelet/volume-plugins")
        self.define(f"containerd-{node}", node, "containerd", f"--config={at}/containerd.toml")
        wait_for("containerd", Path(f"{at}{RUNTIME_SOCKET}").exists)
        self.define(node, node, program("kubelet"), *flags, f"--node-ip={NODES[node]}")
        self.define(f"kube-proxy-{node}", node, program("kube-proxy"), f"--config={at}/kube-proxy.json")
