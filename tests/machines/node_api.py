"""What the tests, faults and benchmark of nodes share: a cluster whose API is asked without a kubectl for each request."""

import contextlib
import http.client
import json
import os
import re
import socket
import subprocess
import time
from pathlib import Path

from case import PRIVILEGED, running_cluster
from cluster import BINARY, NODES, Cluster, start_time, wait_for

CORE = "/api/v1/namespaces/default"
CTR = "ctr --address /run/trireme/containerd.sock --namespace k8s.io"
# Waits, and ends at once when it is told to.
IDLE = "trap exit TERM; sleep 9999 & wait"


def container(script=IDLE, name="c", **fields):
    return {"name": name, "image": "busybox:1", "command": ["sh", "-c", script], **fields}


def pod(name, *containers, **spec):
    spec = {"nodeName": "n1", "containers": containers or [container()], **spec}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def holds(found, condition="Ready"):
    return any((c["type"], c["status"]) == (condition, "True") for c in found.get("status", {}).get("conditions", []))


class Nodes(Cluster):
    @classmethod
    @contextlib.contextmanager
    def running(cls, **options):
        """A new cluster whose nodes are ready. Pods of the default namespace may have access to their machine."""
        with running_cluster(["pause", "busybox", "nginx"], **options) as cluster:
            cluster.define("proxy", "lan", "kubectl", "proxy", f"--unix-socket={cluster.folder}/api")
            with socket.socket(socket.AF_UNIX) as connection:
                wait_for("kubectl proxy", lambda: connection.connect_ex(f"{cluster.folder}/api") == 0)
            nodes = cls(cluster.folder)
            nodes.until("serviceaccounts/default", bool)
            nodes.call("PATCH", CORE, {"metadata": {"labels": PRIVILEGED}})
            yield nodes

    def request(self, method, path, body=None):
        """The answer, still to be read. A path without a leading slash is in the default namespace."""
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(300)
        connection.sock.connect(str(self.folder / "api"))
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Content-Type": kind, "Connection": "close"}
        connection.request(method, os.path.join(CORE, path), body and json.dumps(body), headers)
        return connection.getresponse()

    def call(self, method, path, body=None):
        with self.request(method, path, body) as answer:
            text = answer.read().decode()
            if answer.status >= 300:
                raise RuntimeError(f"{method} {path}: {answer.status} {text}")
            return json.loads(text) if "json" in answer.getheader("Content-Type", "") else text

    def get(self, path):
        return self.call("GET", path)

    def until(self, path, condition, seconds=90):
        """The object, once it exists and meets a condition. A field that is still missing does not meet it."""
        deadline, found = time.monotonic() + seconds, None
        while time.monotonic() < deadline:
            with contextlib.suppress(LookupError, RuntimeError):
                if condition(found := self.get(path)):
                    return found
            time.sleep(0.3)
        shown = found.get("status", found) if isinstance(found, dict) else found
        raise TimeoutError(f"waited {seconds} s for {path}: {shown}\n{self.file('n1', 'log').read_text()[-1000:]}")

    def kubectl(self, *arguments, variables=None, **options):
        return subprocess.run(self.inside("lan", "kubectl", *arguments), env={**self.variables, **(variables or {})},
                              capture_output=True, timeout=120, **options)

    def leader(self):
        status = lambda: self.shell("lan", f"{BINARY} cluster status || true")
        return wait_for("a leader", lambda: re.search(r"\b(m\d)\b.*\bleader\b", status()))[1]

    def restart(self, name, change):
        """Starts a process again, with the command that `change` makes of its present one."""
        machine, *command = json.loads(self.file(name, "json").read_text())
        self.kill(name)
        self.define(name, machine, *change(command))

    def kill_containerd(self, node):
        if self.pid(f"crio-{node}"):
            # The agent restarts only its own runtime.
            self.restart(f"crio-{node}", list)
            return self.wait_for_crio(node)
        with socket.socket(socket.AF_UNIX) as connection:
            wait_for("containerd", lambda: connection.connect_ex(f"{self.folder}/{node}/run/trireme/containerd.sock") == 0)
            pid = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)
        os.kill(pid, 9)
        wait_for("containerd to end", lambda: not start_time(pid))

    def pods_with_processes(self):
        """The UIDs of the pods that run, by the kernel's cgroups: neither agent nor runtime is asked."""
        root, found = Path("/sys/fs/cgroup/pids"), set()
        for node in NODES:
            for folder, _, _ in os.walk((root if root.is_dir() else root.parent) / f"{self.cgroup}-{node}"):
                with contextlib.suppress(OSError):
                    if Path(folder, "cgroup.procs").read_text():
                        found.add(Path(folder).parent.name.removeprefix("pod"))
        return found
