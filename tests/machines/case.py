"""The base of tests: a cluster for each class, a namespace for each test."""

import contextlib
import os
import tempfile
import unittest
from pathlib import Path

import images
from client import Client, machine
from cluster import BINARY, NODES, Cluster, wait_for
from traffic import Host

PORT = 8080
# The label of a namespace whose pods may have access to their machine.
PRIVILEGED = {"pod-security.kubernetes.io/enforce": "privileged"}


@contextlib.contextmanager
def running_cluster(image_names, kind=Cluster, **options):
    for name in image_names:
        images.build(name)
    with tempfile.TemporaryDirectory(prefix="machines-") as folder:
        cluster = kind(Path(folder) / "cluster")
        try:
            cluster.up(BINARY, **options)
            wait_for("the nodes to be ready", Client(cluster).nodes_are_ready)
            yield cluster
        finally:
            for log in cluster.folder.glob("processes/[mn]?.log") if os.environ.get("SHOW_LOGS") else []:
                print(f"--- {log.stem}\n{log.read_text()}")
            cluster.down()


def start_pod(cluster, api, name, node, app=None, **container):
    """A running pod, with a server of this process on PORT."""
    container = {"name": "main", "image": "localhost/pause:1", **container}
    api.create(f"pods/{name}", {"app": app or name}, spec={"nodeName": node, "containers": [container]})
    wait_for(f"pod {name} to run", lambda: api.get(f"pods/{name}", "status.phase") == "Running", pause=0.3)
    addresses = [address["ip"] for address in api.get(f"pods/{name}", "status.podIPs")]
    sandboxes = Path(f"/proc/{cluster.pid(f'machine-{node}')}/root/run/netns").iterdir()
    pod = next(pod for pod in (Host(name, sandbox, addresses) for sandbox in sandboxes) if pod.has(pod.ip))
    pod.serve(PORT)
    return pod


class Case(unittest.TestCase):
    images = ["pause"]
    # Arguments of `Cluster.up`.
    options = {}

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(running_cluster(cls.images, **cls.options))
        cls.lan, cls.n1, cls.n2 = (machine(cls.cluster, name) for name in ("lan", *NODES))

    def setUp(self):
        self.api = Client(self.cluster, self._testMethodName.replace("_", "-")[:63].rstrip("-"))
        self.api.create(f"namespaces/{self.api.namespace}")
        self.addCleanup(self.api.delete, f"namespaces/{self.api.namespace}")
        wait_for("the namespace's account", lambda: self.api.get("serviceaccounts/default"))

    def allow_host_access(self) -> None:
        self.api.patch(f"namespaces/{self.api.namespace}", metadata={"labels": PRIVILEGED})

    def pod(self, name, node, app=None, **container):
        return start_pod(self.cluster, self.api, name, node, app, **container)

    def service(self, name, port=80, **spec):
        """Creates a Service for the pods of the app with its name, and returns its spec."""
        ports = [{"name": it.lower(), "protocol": it, "port": port, "targetPort": PORT} for it in ("TCP", "UDP")]
        return self.api.create(f"services/{name}", spec={"selector": {"app": name}, "ports": ports, **spec})["spec"]

    def balancer_ips(self, name):
        ingress = wait_for("a load balancer", lambda: self.api.get(f"services/{name}", "status.loadBalancer.ingress"))
        return [point["ip"] for point in ingress]

    def eventually(self, observe, expected, seconds=30):
        try:
            wait_for(expected, lambda: observe() == expected, seconds, pause=0.2)
        except TimeoutError:
            self.assertEqual(observe(), expected)

    def reaches(self, client, address, port, expected):
        """Waits until a client's connections come to exactly these servers, or to this failure."""
        def outcomes():
            seen = set()
            for _ in range(21):
                seen.add(client.call(address, port)[0])
                if "dropped" in seen:
                    break
            return seen
        self.eventually(outcomes, set(expected.split()))
