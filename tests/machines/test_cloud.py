"""The cloud controller manager with the provider of docs/examples/cloud-provider, which makes `lan` the cloud's router."""

import json
import shutil
import unittest

from case import PORT, Case
from cluster import LAN, NODES, TREE, wait_for
from images import install
from packages import cached, run

EXAMPLE = TREE / "docs/examples/cloud-provider"
SOCKET = "unix:///run/cloud/socket"


def python_with_grpc(root):
    install("iproute2 libc6", root)
    run("micromamba", "create", "--yes", "--prefix", root / "python", "--channel", "conda-forge", "grpcio-tools")


@unittest.skipUnless(shutil.which("micromamba"), "needs micromamba")
class ProviderOutOfProcess(Case):
    options = {"server_flags": [f"--cloud-provider={SOCKET}"],
               "agent_flags": ["--cloud-provider=external", "--pod-network=routed"]}

    def test_instances_routes_and_balancers(self):
        self.assertIn("uninitialized", self.taints("n1"))
        self.set_instances(n1="RUNNING", n2="RUNNING")
        self.cluster.shell("lan", "echo 1 >/proc/sys/net/ipv4/ip_forward")
        self.start_provider()
        for node in NODES:
            self.eventually(lambda: "RouteCreated" in str(self.api.get(f"nodes/{node}", "status.conditions")), True)
        self.assertEqual(self.api.get("nodes/n1", "spec.providerID"), "router://n1")
        self.assertEqual(self.api.get("nodes/n1", "metadata.labels")["topology.kubernetes.io/zone"], "rack-1")
        self.assertNotIn("uninitialized", self.taints("n1"))
        a, web = self.pod("a", "n1"), self.pod("web", "n2")
        self.assertEqual(a.call(web.ip, PORT), ("web", a.ip))

        self.service("web", type="LoadBalancer", ports=[{"port": 80, "targetPort": PORT}])
        self.reaches(a, *self.balancer_ips("web"), 80, "web")
        self.api.delete("services/web")
        wait_for("the finalizer to go", lambda: not self.api.get("services/web"))
        self.assertEqual(a.call(LAN, 80)[0], "refused")

        self.cluster.kill("n2")
        self.api.patch("nodes/n2/status", status={"conditions": [{"type": "Ready", "status": "False"}]})
        self.set_instances(n1="RUNNING", n2="SHUT_DOWN")
        self.eventually(lambda: "shutdown" in self.taints("n2"), True)
        self.set_instances(n1="RUNNING")
        self.eventually(lambda: self.api.get("nodes/n2"), None)
        self.eventually(lambda: self.n2.ip in self.cluster.shell("lan", "ip route"), False)

    def start_provider(self):
        """Runs it in a container of its own, which shares the router's network."""
        shared = {"/app": EXAMPLE, "/proto": TREE / "server/control/cloud/proto", "/run/cloud": "/run/cloud",
                  "/instances.json": self.cluster.folder / "instances.json"}
        mounts = [{"destination": to, "source": str(source), "options": ["bind"]} for to, source in shared.items()]
        mounts += [{"destination": to, "type": kind, "source": kind} for to, kind in [("/proc", "proc"), ("/dev", "tmpfs")]]
        (self.cluster.folder / "config.json").write_text(json.dumps({
            "ociVersion": "1.0.2", "mounts": mounts,
            "root": {"path": str(cached("python-with-grpc", python_with_grpc)), "readonly": True},
            "linux": {"namespaces": [{"type": kind} for kind in ("pid", "mount", "ipc", "uts")],
                      "cgroupsPath": f"/{self.cluster.cgroup}-cloud"},
            "process": {
                "args": ["/python/bin/python", "/app/provider.py", SOCKET, "/instances.json", LAN],
                "cwd": "/", "env": ["PATH=/bin", "PYTHONPATH=/proto"],
                "capabilities": dict.fromkeys(["bounding", "permitted", "effective"], ["CAP_NET_ADMIN", "CAP_NET_BIND_SERVICE"]),
            },
        }))
        self.cluster.shell("lan", "mkdir /run/cloud")
        self.cluster.define("cloud", "lan", "runc", "run", "--bundle", self.cluster.folder, "cloud")

    def taints(self, node):
        return str(self.api.get(f"nodes/{node}", "spec.taints"))

    def set_instances(self, **states):
        instances = {node: {"address": NODES[node], "zone": "rack-1", "state": state} for node, state in states.items()}
        (self.cluster.folder / "instances.json").write_text(json.dumps(instances))
