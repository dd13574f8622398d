"""The tests of nodes that concern cgroups, on cgroup v2. They also pass on version 1, in namespaces."""

import json
import shlex
import textwrap

import images
from cluster import TREE
from installation import REGISTRIES, InstallationCase

IDLE = "trap exit TERM; sleep 9999 & wait"
# As in a privileged container: every process is in the root of a private cgroup namespace, and their parent is outside.
CONTAINER = """systemd-run --scope --property=Delegate=yes unshare --mount --net --pid --fork --mount-proc sh -ec '
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then mkdir /sys/fs/cgroup/container; echo 0 >/sys/fs/cgroup/container/cgroup.procs; fi
exec unshare --cgroup sh -ec "$0"'"""
JOB = """if [ -e /sys/fs/cgroup/cgroup.controllers ]; then umount --lazy /sys/fs/cgroup; mount -t cgroup2 cgroup2 /sys/fs/cgroup; fi
bash -e /tmp/delegate.sh
mkdir /run/job; mount -t tmpfs job /run/job; cd /run/job; mount --make-rshared /; ip link set lo up
export PATH=/media/runtime/bin:$PATH KUBECONFIG=/run/job/.trireme/kubeconfig
trireme local up --masters 1 --containers
kubectl run limited --image=localhost/trireme/pause:1 --overrides='{"spec": {"resources": {"limits": {"memory": "50Mi"}}}}'
kubectl wait pod/limited --for=condition=Ready --timeout=10m
find /sys/fs/cgroup -name memory.max -o -name memory.limit_in_bytes | xargs cat"""


class Cgroups(InstallationCase):
    def start_pod(self, name: str, script: str, limits: dict[str, str], **spec: object) -> None:
        container = {"name": "c", "image": "a.example.test/busybox:1", "command": ["sh", "-c", script],
                     "resources": {"requests": {"cpu": "10m"}, "limits": limits}}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {"containers": [container], **spec}}
        self.on("m1", "kubectl create -f -", json.dumps(pod))

    def resize(self, pod: str, spec: object) -> None:
        self.on("m1", shlex.join(["kubectl", "patch", "pod", pod, "--subresource=resize", "-p", json.dumps({"spec": spec})]))

    def wait_for_quota(self, pod: str, millicores: int) -> None:
        read = "cd /sys/fs/cgroup; cat cpu.max || cat cpu/cpu.cfs_quota_us"
        self.passes("m1", f"kubectl exec {pod} -- sh -c '{read}' | grep -w ^{millicores * 100}")
        self.assertEqual(self.on("m1", f"kubectl get pod {pod} -o jsonpath={{..restartCount}}"), "0")

    def test_cgroups_of_pods(self) -> None:
        images.build("busybox")
        self.power_on("m1")
        self.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
        self.on("m1", f"trireme install {self.machines.install_flags} --registries=/tmp/registries.yaml")
        self.start_pod("limited", f"x=$(seq 500000); {IDLE}", {"cpu": "500m", "memory": "64Mi"})
        self.wait_for_quota("limited", 500)

        with self.subTest("statistics and metrics"):
            self.passes("m1", "kubectl top pods | grep -E 'limited +[0-9]+m +[1-9][0-9]*Mi'")
            self.passes("m1", "kubectl top node m1 | grep -E 'm1 +[1-9][0-9]*m'")
            metrics = self.on("m1", "kubectl get --raw /api/v1/nodes/m1/proxy/metrics/cadvisor")
            for name, value in (("spec_memory_limit_bytes", 64 << 20), ("spec_cpu_quota", 50_000)):
                self.assertRegex(metrics, rf'container_{name}{{.*pod="limited".*}} {value}\b')

        with self.subTest("a resize needs no restart"):
            for millicores in (700, 300):
                self.resize("limited", {"containers": [{"name": "c", "resources": {"limits": {"cpu": f"{millicores}m"}}}]})
                self.wait_for_quota("limited", millicores)

        with self.subTest("a pod is resized while its agent is down"):
            self.start_pod("shared", IDLE, {}, resources={"requests": {"cpu": "10m"}, "limits": {"cpu": "500m"}})
            self.wait_for_quota("shared", 500)
            self.on("m1", "systemctl stop trireme-node")
            self.resize("shared", {"resources": {"limits": {"cpu": "700m"}}})
            self.on("m1", "systemctl start trireme-node")
            self.wait_for_quota("shared", 700)

        with self.subTest("a container exceeds its memory"):
            self.start_pod("greedy", "tail /dev/zero", {"memory": "20Mi"})
            self.passes("m1", "kubectl get pod greedy -o json | grep OOMKilled")

        with self.subTest("a deleted pod leaves no cgroup"):
            uid = self.on("m1", "kubectl get pod limited -o jsonpath={.metadata.uid}")
            find = f"find /sys/fs/cgroup -name '*pod{uid[:8]}*' | grep ."
            self.on("m1", f"{find}; kubectl delete pod limited")
            self.passes("m1", f"! {find}")

    def test_cgroups_in_the_container_of_a_workflow(self) -> None:
        self.power_on("m1")
        steps = (TREE / ".github/actions/setup/action.yml").read_text().split("run: |\n")
        self.on("m1", "cat >/tmp/delegate.sh", textwrap.dedent(next(step for step in steps if "cgroup.subtree_control" in step)))
        self.assertIn(str(50 << 20), self.on("m1", f"{CONTAINER} {shlex.quote(JOB)}").splitlines())
