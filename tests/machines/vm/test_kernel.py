"""What a node needs a whole kernel for: WireGuard, cgroup v2, user namespaces, NFS, SCTP, swap and huge pages."""

import json
import re
import shlex

import images
from installation import ALLOW_HOST_ACCESS, REGISTRIES, InstallationCase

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
PREPARE = """cp -rs /media/peers/. /usr/local/bin
sysctl vm.nr_hugepages=4
fallocate -l 256M /swap; chmod 600 /swap; mkswap /swap; swapon /swap
mkdir /srv/nfs; echo '/srv/nfs *(rw,no_root_squash,no_subtree_check,fsid=0)' >/etc/exports
printf '[nfsd]\\nvers3=n\\ngrace-time=10\\nlease-time=10\\n' >/etc/nfs.conf.d/test.conf
systemctl start nfs-server"""
IDLE = "trap exit TERM; sleep 9999 & wait"


class Kernel(InstallationCase):
    def create(self, kind, name, spec, version="v1"):
        thing = {"apiVersion": version, "kind": kind, "metadata": {"name": name, "labels": {"run": name}}, "spec": spec}
        self.on("m1", "kubectl create -f -", json.dumps(thing))

    def start_pod(self, name, node, spec=None, **container):
        containers = [{"name": name, "image": "a.example.test/nginx:1", **container}]
        self.create("Pod", name, {"nodeName": node, "restartPolicy": "Never", "containers": containers, **(spec or {})})

    def run_script(self, name, script, spec=None, **container):
        """Starts a pod on m1, and waits until it runs."""
        self.start_pod(name, "m1", spec, image="a.example.test/socat:1", command=["sh", "-ec", script], **container)
        self.has(f"pod {name}", ".status.phase", "Running")

    def within(self, pod, script):
        return self.on("m1", shlex.join(["kubectl", "exec", pod, "--", "sh", "-ec", script]))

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

    def test_one_node(self):
        images.build("socat")
        self.power_on("m1")
        self.on("m1", PREPARE)
        self.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
        self.on("m1", "trireme install --registries=/tmp/registries.yaml --node-setting=swap-behavior=LimitedSwap")
        self.on("m1", ALLOW_HOST_ACCESS)
        for check in (self.check_user_namespace, self.check_swap_and_huge_pages, self.check_sctp, self.check_nfs):
            with self.subTest(check.__name__):
                check()

    def check_user_namespace(self):
        spec = {"hostUsers": False, "volumes": [{"name": "v", "hostPath": {"path": "/srv/own", "type": "DirectoryOrCreate"}}]}
        self.run_script("mapped", IDLE, spec, volumeMounts=[{"name": "v", "mountPath": "/v"}])
        seen = self.within("mapped", "cat /proc/self/uid_map; touch /v/f; stat -Lc %u /v/f /var/run/secrets/*/*/token")
        self.assertEqual(seen.split(), ["0", "65536", "65536", "0", "0"])
        # The process is not root on the machine, and its files are.
        self.assertEqual(self.on("m1", "ps -o uid= -C sleep; stat -c %u /srv/own/f").split(), ["65536", "0"])

    def check_swap_and_huge_pages(self):
        resources = {"requests": {"memory": "64Mi"}, "limits": {"hugepages-2Mi": "4Mi"}}
        spec = {"volumes": [{"name": "v", "emptyDir": {"medium": "HugePages"}}]}
        self.run_script("huge", IDLE, spec, resources=resources, volumeMounts=[{"name": "v", "mountPath": "/v"}])
        mount, swap = self.within("huge", "grep ' /v hugetlbfs ' /proc/mounts; cat /sys/fs/cgroup/memory.swap.max").splitlines()
        self.assertIn("pagesize=2M", mount)
        self.assertEqual(int(self.on("m1", "cat /sys/fs/cgroup/kubepods/burstable/pod*/hugetlb.2MB.max")), 4 << 20)
        memory_kib, swap_kib = map(int, self.on("m1", "awk '/^(Mem|Swap)Total/ { print $2 }' /proc/meminfo").split())
        self.assertAlmostEqual(int(swap), (64 << 20) * swap_kib / memory_kib, delta=4096)
        self.run_script("plain", IDLE)
        self.assertEqual(set(self.on("m1", "cat /sys/fs/cgroup/kubepods/besteffort/pod*/hugetlb.2MB.max").split()), {"0"})

    def check_sctp(self):
        ports = [{"protocol": "SCTP", "containerPort": 5000, "hostPort": 5001}]
        self.run_script("server", "exec socat SCTP4-LISTEN:5000,fork 'SYSTEM:echo hello'", ports=ports)
        self.run_script("client", IDLE)
        ports = [{"protocol": "SCTP", "port": 50, "targetPort": 5000, "nodePort": 30050}]
        self.create("Service", "server", {"type": "NodePort", "selector": {"run": "server"}, "ports": ports})
        node = self.machines.addresses["m1"]

        def call(address):
            return f"kubectl exec client -- timeout 5 socat -u SCTP4:{address} -"

        for address in ("server:50", f"{node}:30050", f"{node}:5001"):
            self.passes("m1", f"{call(address)} | grep hello")
        for protocol, outcome in [("TCP", "-c hello | grep -x 0"), ("SCTP", "hello")]:
            policy = {"podSelector": {"matchLabels": {"run": "server"}}, "ingress": [{"ports": [{"protocol": protocol, "port": 5000}]}]}
            self.create("NetworkPolicy", protocol.lower(), policy, "networking.k8s.io/v1")
            self.passes("m1", f"{call('server:50')} | grep {outcome}")

    def check_nfs(self):
        size, common = {"storage": "1Mi"}, {"accessModes": ["ReadWriteMany"], "storageClassName": ""}
        source = {"nfs": {"server": self.machines.addresses["m1"], "path": "/"}, "mountOptions": ["nfsvers=4.1", "noac"]}
        self.create("PersistentVolume", "nfs", {**common, **source, "capacity": size})
        self.create("PersistentVolumeClaim", "nfs", {**common, "volumeName": "nfs", "resources": {"requests": size}})
        inline = {"server": "::1", "path": "/", "readOnly": True}
        volumes = [{"name": "claim", "persistentVolumeClaim": {"claimName": "nfs"}}, {"name": "inline", "nfs": inline}]
        mounts = [{"name": "claim", "mountPath": "/claim", "subPath": "a"}, {"name": "inline", "mountPath": "/inline"}]
        self.run_script("nfs", IDLE, {"volumes": volumes, "restartPolicy": "Always"}, volumeMounts=mounts)
        self.assertEqual(self.within("nfs", "echo kept >/claim/f; cat /inline/a/f; ! touch /inline/f"), "kept\n")
        self.assertEqual(self.on("m1", "cat /srv/nfs/a/f"), "kept\n")
        self.assertRegex(self.on("m1", "grep 'kubernetes.io~nfs/nfs ' /proc/mounts"), "vers=4.1.*noac")
        self.assertIn(" nfs4 ro,", self.on("m1", "grep 'kubernetes.io~nfs/inline ' /proc/mounts"))

        # Without its server, the next container waits for its subPath. The node goes on, and the pod can be deleted.
        self.on("m1", "systemctl stop nfs-server nfsdcld; kubectl exec nfs -- kill 1 || true")
        self.has("pod nfs", ".status.containerStatuses[0].ready", "false")
        self.run_script("beside", IDLE)
        self.on("m1", "kubectl delete pod nfs --wait=false")
        self.passes("m1", "test -z \"$(kubectl get pod nfs --ignore-not-found)\"; ! grep kubernetes.io~nfs /proc/mounts")
