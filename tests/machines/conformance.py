"""Kubernetes' own tests on two real nodes and three masters: with the agent or a stock kubelet, with faults or without."""

import itertools
import shutil
import subprocess

import images
from cluster import NODES, TREE
from node_api import Nodes, holds, pod
from stock_kubelet import use_stock_kubelet

# The suite expects a runtime handler of this name.
TEST_HANDLER = """[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.test-handler]
runtime_type = "io.containerd.runc.v2"
"""


def main(options, kubelet, faults_every_s):
    """Returns the exit code. `options` are those of `./x conformance`."""
    for name in images.IMAGES.keys() - {"traefik"}:
        images.build(name)
    subprocess.run([TREE / "tests/conformance/build.sh"], stdout=subprocess.DEVNULL, check=True)  # While there is a network.
    with Nodes.running(masters=3) as nodes:
        for master in ("m1", "m2", "m3"):
            shutil.copy(nodes.folder / "authority/ca.key", nodes.folder / master / "tls")
            nodes.restart(master, list)
        nodes.until("pods", bool)
        for node in NODES:
            add_test_handler(nodes, node)
            if kubelet:
                print(f"{node} runs kubelet {use_stock_kubelet(nodes, node, kubelet)}", flush=True)
            nodes.call("POST", "pods", pod(f"witness-{node}", nodeName=node, tolerations=[{"operator": "Exists"}]))
        before = witnesses(nodes)
        command = [TREE / "tests/conformance/run.sh", *options, "--kubeconfig", nodes.variables["KUBECONFIG"]]
        with subprocess.Popen(nodes.inside("lan", *command), env=nodes.variables) as suite:
            strike_until_ended(nodes, suite, faults_every_s)
        if (after := witnesses(nodes)) != before:
            raise RuntimeError(f"containers were restarted: {before} became {after}")
        return suite.returncode


def add_test_handler(nodes, node):
    images.write(nodes.folder / node / "var/lib/kubelet/containerd.conf.d/test-handler.toml", TEST_HANDLER)
    nodes.restart(node, list)
    nodes.until(f"/api/v1/nodes/{node}", lambda found: "test-handler" in [it.get("name") for it in found["status"]["runtimeHandlers"]])


def witnesses(nodes):
    """The ids of the containers that run from before the first test until after the last."""
    return [nodes.until(f"pods/witness-{node}", holds)["status"]["containerStatuses"][0]["containerID"] for node in NODES]


def strike_until_ended(nodes, suite, every_s):
    """Kills the leader, and with it an agent or a containerd in turns."""
    for node, victim in itertools.cycle(itertools.product(NODES, ("agent", "containerd"))):
        try:
            return suite.wait(every_s)
        except subprocess.TimeoutExpired:
            leader = nodes.leader()
        print(f"killing {leader}, and the {victim} of {node}", flush=True)
        nodes.kill(leader)
        if victim == "agent":
            nodes.restart(node, list)
        else:
            nodes.kill_containerd(node)
        nodes.until("pods", bool)
        nodes.start(leader)
