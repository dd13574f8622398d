"""A cluster that `kubeadm init` and `kubeadm join` make, on machines that boot systemd. Nothing in it is Trireme's."""

import json
import shutil
from pathlib import Path

import images
from cluster import LAN, REGISTRY_PORT
from packages import cached, unpack
from systemd_machines import SystemdMachines

# The machines, and the range of their pods if they have a kubelet.
SUBNETS = {"cp": "10.244.0.0/24", "w1": "10.244.1.0/24", "m2": "10.244.2.0/24", "m3": "10.244.3.0/24"}
ENCRYPTION = "/etc/kubernetes/pki/encryption.yaml"
UNIT = """[Service]
Environment=PATH=/media/runtime/bin:/usr/sbin:/usr/bin:/sbin:/bin
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
Restart=always
RestartSec=1
KillMode=process
Delegate=yes
ExecStart="""
KUBELET = """/media/trireme/kubelet --config=/var/lib/kubelet/config.yaml --kubeconfig=/etc/kubernetes/kubelet.conf \
--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf $KUBELET_KUBEADM_ARGS"""
CONTAINERD = """version = 2
[plugins."io.containerd.grpc.v1.cri"]
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "/media/trireme/cni"
registry.config_path = "/etc/containerd/certs.d"
"""
# The kubelet would set the whole kernel's sysctls. It has them read-only, and is shown the values that it wants.
PREPARE = """show() { echo $2 >/run/sysctl-$2; mount --bind /run/sysctl-$2 /proc/sys/$1; }
show vm/overcommit_memory 1; show kernel/panic 10; show kernel/panic_on_oops 1
ln -s null /dev/kmsg; echo 1 >/proc/sys/net/ipv4/ip_forward
systemctl daemon-reload; systemctl start containerd"""
# For CoreDNS 1.8, and without servers outside.
COREFILE = ".:53 {\n errors\n health\n ready\n kubernetes cluster.local\n}\n"
# Debian's etcd has no /livez and /readyz, and a control plane that shares its processors would be restarted by its probes.
PROBES = ("livenessProbe", "readinessProbe", "startupProbe")
KUBE_PROXY: dict[str, object] = {
    "apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration", "mode": "nftables",
    "conntrack": {"maxPerCore": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
}


def cni_plugins() -> Path:
    return Path(cached("cni-plugins", lambda root: unpack("containernetworking-plugins", root)), "usr/lib/cni")


def pod_network(subnet: str) -> str:
    """A node's CNI configuration. Other machines need a route to the subnet."""
    ipam = {"type": "host-local", "subnet": subnet, "routes": [{"dst": "0.0.0.0/0"}]}
    return json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": ipam}]})


class KubeadmMachines(SystemdMachines):
    """`cp` has the control plane, `w1` is a worker, and `m2` and `m3` are empty or further control-plane machines."""

    def __init__(self, folder: Path, control_planes: int) -> None:
        super().__init__(folder, list(SUBNETS))
        self.control_planes = ["cp", "m2", "m3"][:control_planes]
        self.kubelets = ["w1", *self.control_planes]

    def make_media(self) -> None:
        super().make_media()
        media = self.folder / "media"
        for program in ("kubeadm", "kubelet"):
            images.from_conda(f"kubernetes-node={images.KUBEADM}", program, media)
        shutil.copy(shutil.which("helm") or "helm", media)
        # etcdutl was a part of etcdctl until etcd 3.5.
        shutil.copy(shutil.which("etcdctl") or "etcdctl", media / "etcdutl")
        shutil.copytree(cni_plugins(), media / "cni")

    def write(self, name: str, path: str, text: str) -> None:
        self.on(name, f"mkdir -p $(dirname {path}); cat >{path}", text)

    def make_cluster(self) -> None:
        for image in ("pause", "etcd", "kube-proxy", "coredns", *images.CONTROL_PLANE):
            images.build(image)
        for name in self.addresses:
            for other in set(self.kubelets) - {name}:
                self.on(name, f"ip route add {SUBNETS[other]} via {self.addresses[other]}")
        for name in self.kubelets:
            self.prepare_node(name)
        self.write("cp", ENCRYPTION, json.dumps({
            "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
            "resources": [{"resources": ["secrets"], "providers": [{"aescbc": {"keys": [{"name": "old", "secret": "A" * 43 + "="}]}}]}],
        }))
        for pod in ("etcd", *images.CONTROL_PLANE):
            patch = {"spec": {"containers": [{"name": pod, **dict.fromkeys(PROBES)}]}}
            for name in self.control_planes:
                self.write(name, f"/etc/kubeadm/patches/{pod}.json", json.dumps(patch))
        self.write("cp", "/etc/kubeadm/kubeadm.yaml", "\n---\n".join(map(json.dumps, self.configuration())))
        self.on("cp", "kubeadm init --config=/etc/kubeadm/kubeadm.yaml --ignore-preflight-errors=all")
        self.on("cp", "mkdir /root/.kube; cp /etc/kubernetes/admin.conf /root/.kube/config")
        self.on("cp", "kubectl -n kube-system patch configmap coredns --patch-file=/dev/stdin",
                json.dumps({"data": {"Corefile": COREFILE}}))
        self.on("cp", "kubectl -n kube-system scale deployment coredns --replicas=1; kubectl -n kube-system delete pod -l k8s-app=kube-dns")
        join = self.on("cp", "kubeadm token create --print-join-command").strip() + " --ignore-preflight-errors=all"
        self.on("w1", join)
        shared = self.on("cp", f"cd /etc/kubernetes/pki; tar c ca.* sa.* front-proxy-ca.* etcd/ca.* {Path(ENCRYPTION).name} | base64")
        for name in self.control_planes[1:]:
            self.on(name, "mkdir -p /etc/kubernetes/pki; base64 -d | tar x -C /etc/kubernetes/pki", shared)
            self.on(name, f"{join} --control-plane --patches=/etc/kubeadm/patches")

    def prepare_node(self, name: str) -> None:
        url = f'"http://{LAN}:{REGISTRY_PORT}"'
        for path, text in {
            "/etc/systemd/system/containerd.service": f"{UNIT}/media/runtime/bin/containerd\n",
            "/etc/systemd/system/kubelet.service": f"{UNIT}{KUBELET}\n",
            "/etc/resolv.conf": f"nameserver {LAN}\n",
            "/etc/containerd/config.toml": CONTAINERD,
            "/etc/containerd/certs.d/_default/hosts.toml": f'server = {url}\n[host.{url}]\ncapabilities = ["pull", "resolve"]\n',
            "/etc/cni/net.d/10-pods.conflist": pod_network(SUBNETS[name]),
        }.items():
            self.write(name, path, text)
        self.on(name, "cat >/usr/local/bin/nft; chmod +x /usr/local/bin/nft", '#!/bin/sh\nexec /media/runtime/bin/nft "$@"\n')
        self.on(name, PREPARE)

    def configuration(self) -> list[dict[str, object]]:
        kubeadm, is_alone = "kubeadm.k8s.io/v1beta4", len(self.control_planes) == 1
        # A leader that shares its processors would lose a shorter lease.
        flags = {"leader-elect": "false"} if is_alone else {"leader-elect-lease-duration": "30s", "leader-elect-renew-deadline": "25s"}
        election = {"extraArgs": [{"name": name, "value": value} for name, value in flags.items()]}
        return [
            {"apiVersion": kubeadm, "kind": "InitConfiguration", "patches": {"directory": "/etc/kubeadm/patches"},
             "nodeRegistration": {"taints": []}},
            {"apiVersion": kubeadm, "kind": "ClusterConfiguration", "kubernetesVersion": images.KUBEADM,
             "networking": {"podSubnet": "10.244.0.0/16", "serviceSubnet": "10.112.0.0/12"},
             "etcd": {"local": {"imageTag": "3.4.23"}}, "controllerManager": election, "scheduler": election,
             "controlPlaneEndpoint": "" if is_alone else self.addresses["cp"],
             "apiServer": {"certSANs": ["api.example.test"], "extraArgs": [{"name": "encryption-provider-config", "value": ENCRYPTION}]}},
            {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "cgroupDriver": "cgroupfs",
             "failCgroupV1": False, "failSwapOn": False, "evictionHard": {"memory.available": "100Mi"},
             "imageGCHighThresholdPercent": 100},
            KUBE_PROXY,
        ]
