"""What a node needs a whole kernel for: WireGuard and cgroup v2."""

import json
import re

from installation import REGISTRIES, InstallationCase

# The kernel's count of the datagrams of the tunnel's port that are WireGuard's data, and of all others that are no handshake.
COUNT = """nft -f - <<END
table ip count {
  counter encrypted {}
  counter plain {}
  chain incoming {
    type filter hook prerouting priority -400;
    iifname eth0 udp dport 8472 @th,64,32 0x04000000 counter name encrypted accept
    iifname eth0 udp dport 8472 @th,64,8 > 3 counter name plain
    iifname eth0 ip daddr 10.42.0.0/16 counter name plain
  }
}
END"""


class Kernel(InstallationCase):
    def start_pod(self, name, node, **container):
        containers = [{"name": name, "image": "a.example.test/nginx:1", **container}]
        spec = {"nodeName": node, "restartPolicy": "Never", "containers": containers}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"run": name}}, "spec": spec}
        self.on("m1", "kubectl create -f -", json.dumps(pod))

    def has(self, thing, path, value):
        self.passes("m1", f"test \"$(kubectl get {thing} -o 'jsonpath={{{path}}}')\" = '{value}'")

    def packets(self, counter):
        return int(re.search(r"packets (\d+)", self.on("m1", f"nft list counter ip count {counter}"))[1])

    def test_two_nodes(self):
        self.power_on("m1", "n1")
        flags = f"{self.machines.install_flags} --node-setting=pod-network=wireguard"
        self.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
        said = self.on("m1", f"trireme install {flags} --registries=/tmp/registries.yaml")
        self.on("n1", f"{re.findall(r'trireme install --join.*', said)[-1]} {flags}")
        self.on("m1", COUNT)
        self.start_pod("web", "n1")
        self.start_pod("client", "m1", resources={"limits": {"memory": "64Mi", "cpu": "500m"}})
        web = self.on("m1", "kubectl expose pod web --port=80 -o jsonpath={.spec.clusterIP}")

        with self.subTest("packets between nodes are encrypted, and full ones pass"):
            self.passes("m1", f"curl --fail --max-time 5 {web}")
            self.passes("m1", f"kubectl exec client -- wget -qO- {web}")
            self.assertEqual(self.on("m1", "kubectl exec client -- cat /sys/class/net/eth0/mtu"), "1440\n")
            self.passes("m1", "trireme doctor | grep 'full packets reach other nodes: 1'")
            self.assertGreater(self.packets("encrypted"), 0)
            self.assertEqual(self.packets("plain"), 0)

        with self.subTest("an agent keeps its key over a restart, and publishes that of a new link"):
            key = "kubectl get node n1 -o 'jsonpath={.metadata.annotations.trireme\\.io/wireguard-public-key}'"
            before = self.on("m1", key)
            self.on("m1", "kubectl annotate node n1 trireme.io/wireguard-public-key-")
            self.on("n1", "systemctl restart trireme-node")
            self.passes("m1", f"test \"$({key})\" = {before}")
            self.on("n1", "ip link delete trireme0")
            self.passes("m1", f"test \"$({key})\" != {before}; curl --fail --max-time 5 {web}")

        with self.subTest("limits are cgroup v2's"):
            files = "memory.max cpu.max memory.oom.group memory.swap.max"
            values = self.on("m1", f"kubectl exec client -- sh -c 'cd /sys/fs/cgroup; cat {files}'")
            self.assertEqual(values.splitlines(), [str(64 << 20), "50000 100000", "1", "0"])

        with self.subTest("a child that takes too much memory ends its container"):
            self.start_pod("greedy", "n1", command=["sh", "-c", "tail /dev/zero & sleep 9999"], resources={"limits": {"memory": "24Mi"}})
            self.has("pod greedy", ".status.containerStatuses[0].state.terminated.reason", "OOMKilled")
