#!/usr/bin/env python3
"""For `./x release`: runs an agent under callgrind through the life of some pods. The profile names the functions that it ran."""

import argparse
import os
import signal
import sys
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "suite"))

from cluster import wait_for  # noqa: E402
from node_api import IDLE, Nodes, container, holds, pod  # noqa: E402

CALLGRIND = ["valgrind", "--quiet", "--tool=callgrind", "--demangle=no", "--compress-strings=no", "--fair-sched=yes"]


def run_pods(nodes: Nodes) -> None:
    nodes.call("POST", "configmaps", {"metadata": {"name": "settings"}, "data": {"a": "b"}})
    nodes.call("POST", "services", {"metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}})
    web = pod("web", {"name": "c", "image": "nginx", "readinessProbe": {"httpGet": {"port": 80}, "timeoutSeconds": 10}})
    web["metadata"]["labels"] = {"app": "web"}
    client = container(f"until wget -qO- web; do sleep 1; done; touch /v/ready; {IDLE}", envFrom=[{"configMapRef": {"name": "settings"}}],
                       volumeMounts=[{"name": "v", "mountPath": "/v"}, {"name": "settings", "mountPath": "/settings"}],
                       readinessProbe={"exec": {"command": ["cat", "/v/ready"]}, "timeoutSeconds": 10},
                       resources={"limits": {"memory": "64Mi", "cpu": "1"}})
    volumes = [{"name": "v", "emptyDir": {}}, {"name": "settings", "configMap": {"name": "settings"}}]
    for each in (web, pod("client", client, volumes=volumes)):
        nodes.call("POST", "pods", each)
    nodes.until("pods/client", holds, 600)
    nodes.get("pods/client/log")
    nodes.call("DELETE", "pods")
    nodes.until("pods", lambda found: not found["items"], 600)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("profile", type=os.path.abspath, help="the file to write")
    profile = parser.parse_args().profile
    with Nodes.running() as nodes:
        nodes.restart("n1", lambda command: [*CALLGRIND, f"--callgrind-out-file={profile}", *command])
        run_pods(nodes)
        os.kill(nodes.pid("n1"), signal.SIGTERM)
        wait_for("the agent to end", lambda: not nodes.pid("n1"))


if __name__ == "__main__":
    main()
