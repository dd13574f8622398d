#!/usr/bin/env python3
"""Faults on real nodes, while pods come and go. What runs is read from the kernel's cgroups.

Always: no ordinal of a StatefulSet runs twice. After each fault: within 10 s nothing runs that no pod asks for; every pod
runs or says why not; no container has restarted. The faults of node_failover.py follow, on a cluster of their own.
"""

import argparse
import collections
import glob
import itertools
import random
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "suite"))

import failover_times
import node_failover
import results
from cluster import NODES
from node_api import Nodes, container, holds, pod

ORPHAN_SECONDS = 10
REPLICAS = 4
FAKETIME = next(iter(glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")), None)
PODS = "/var/lib/kubelet/pods"


def agent_killed(run, node):
    run.nodes.kill(node)
    yield
    run.nodes.start(node)


def containerd_killed(run, node):
    run.nodes.kill_containerd(node)
    yield


def leader_killed(run, _node):
    leader = run.nodes.leader()
    run.nodes.kill(leader)
    run.nodes.until("pods", bool)
    yield
    run.nodes.start(leader)


def cut_off(run, node):
    run.nodes.shell("lan", f"ip link set {node} nomaster")
    yield
    run.watch("the lease to run out", lambda: not holds(run.nodes.get(f"/api/v1/nodes/{node}")))
    run.nodes.shell("lan", f"ip link set {node} master br0")


def disk_full(run, node):
    run.nodes.shell(node, "! cat /dev/zero >/run/disk/filler")
    yield
    run.watch("disk pressure", lambda: holds(run.nodes.get(f"/api/v1/nodes/{node}"), "DiskPressure"))
    run.nodes.shell(node, "rm /run/disk/filler")


def clock_jumps(run, node):
    for offset in ("+1h", "-1h"):
        run.nodes.shell(node, f"echo {offset} >/run/clock")
        yield
    run.nodes.shell(node, "echo +0 >/run/clock")


# Each begins its fault, yields for pods to change under it, and ends it.
FAULTS = {f.__name__: f for f in (agent_killed, containerd_killed, leader_killed, cut_off, disk_full, clock_jumps)}


class Run:
    def __init__(self, nodes, seed):
        self.nodes, self.random = nodes, random.Random(seed)
        self.names, self.numbers, self.loose = {}, itertools.count(), {}
        for node in NODES:
            nodes.shell(node, f"""echo +0 >/run/clock; mkdir /run/disk; mount -t tmpfs -o size=16m disk /run/disk
                mkdir /run/disk/pods; mount --bind /run/disk/pods {PODS}""")
            if FAKETIME:
                clock = ["FAKETIME_TIMESTAMP_FILE=/run/clock", "FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1"]
                nodes.restart(node, lambda command: ["env", f"LD_PRELOAD={FAKETIME}", *clock, *command])
            self.add_pod(node)
        labels = {"app": "set"}
        nodes.call("POST", "/apis/apps/v1/namespaces/default/statefulsets", {"metadata": {"name": "set"}, "spec": {
            "replicas": REPLICAS, "podManagementPolicy": "Parallel", "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container()]}},
        }})
        self.watch("the pods to run", self.settled)

    def add_pod(self, node):
        self.loose[node] = f"loose-{next(self.numbers)}"
        self.nodes.call("POST", "pods", pod(self.loose[node], nodeName=node))

    def inject(self, fault):
        """Returns how long after the fault's end the last orphan went."""
        node = self.random.choice(list(NODES))
        for _ in fault(self, node):
            self.nodes.call("DELETE", f"pods/{self.loose[node]}?gracePeriodSeconds=0")
            self.nodes.call("DELETE", f"pods?labelSelector=app=set&fieldSelector=spec.nodeName={node}")
            self.add_pod(node)
            end = time.monotonic() + self.random.uniform(1, 4)
            self.watch("the fault's time", lambda: time.monotonic() > end)
        took = self.watch("orphans to end", lambda: self.running <= self.pods.keys(), ORPHAN_SECONDS)
        self.watch("every pod to run or have a reason", self.settled)
        return took

    def settled(self):
        living = {uid: found for uid, found in self.pods.items() if not found["status"].get("reason")}
        return sum("app" in found["metadata"].get("labels", {}) for found in living.values()) == REPLICAS and all(
            uid in self.running and holds(found) and "deletionTimestamp" not in found["metadata"] for uid, found in living.items())

    def watch(self, what, condition, seconds=120):
        """Checks the invariants until a condition holds, and returns how long that took."""
        begun = time.monotonic()
        while True:
            # Twice: a walk over the cgroups is no snapshot.
            self.running = self.nodes.pods_with_processes() & self.nodes.pods_with_processes()
            self.pods = {found["metadata"]["uid"]: found for found in self.nodes.until("pods", bool)["items"]}
            self.check()
            if condition():
                return time.monotonic() - begun
            if time.monotonic() - begun > seconds:
                unready = {self.names[uid]: found["status"] for uid, found in self.pods.items() if not holds(found)}
                sys.exit(f"VIOLATION: waited {seconds} s for {what}: {unready}")
            time.sleep(0.5)

    def check(self):
        for uid, found in self.pods.items():
            self.names[uid] = found["metadata"]["name"]
            if any(status["restartCount"] for status in found["status"].get("containerStatuses", [])):
                sys.exit(f"VIOLATION: {self.names[uid]} has restarted: {found['status']}")
        for name, count in collections.Counter(self.names.get(uid, uid) for uid in self.running).items():
            if count > 1:
                sys.exit(f"VIOLATION: {name} runs {count} times")


def run_faults(names, seed):
    with Nodes.running(masters=3, agent_flags=["--eviction-pressure-transition-seconds=0"]) as nodes:
        run = Run(nodes, seed)
        for name in names:
            if name == "clock_jumps" and not FAKETIME:
                results.skip(f"nemesis {name}", "faketime is not installed")
            else:
                print(f"{name}: no violation; orphans gone after {run.inject(FAULTS[name]):.1f} s", flush=True)


def main():
    parser = argparse.ArgumentParser(prog="./x chaos nodes", description=__doc__)
    parser.add_argument("--rounds", type=int, default=1, help="how often each fault comes")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("--nemesis", action="append", choices=[*FAULTS, *node_failover.FAULTS])
    parser.add_argument("--beside-stock", action="store_true",
                        help="measure instead how long pods take to leave a failed node, here and in stock Kubernetes: 10 minutes")
    args = parser.parse_args()
    if args.beside_stock:
        if unknown := set(args.nemesis or []) - set(failover_times.FAULTS):
            parser.error(f"--beside-stock takes {', '.join(failover_times.FAULTS)}, not {', '.join(sorted(unknown))}")
        return failover_times.main(args.nemesis or failover_times.FAULTS)
    print(f"seed {args.seed}")
    names = list(args.nemesis or [*FAULTS, *node_failover.FAULTS]) * args.rounds
    if ours := [name for name in names if name in FAULTS]:
        run_faults(ours, args.seed)
    if failovers := [name for name in names if name not in FAULTS]:
        node_failover.run(failovers, masters=3)


if __name__ == "__main__":
    main()
