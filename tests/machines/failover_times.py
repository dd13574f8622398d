"""How long pods take to leave a failed node, in Trireme and in stock Kubernetes: the same workloads, faults and clients.

Each fault of each system has a cluster of its own, with default settings, and all run side by side. Times are those that a client
on the other node sees through a Service.
"""

import contextlib
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from typing import Any

import node_failover
from cluster import NODES, Cluster, wait_for
from node_api import Nodes, holds
from node_failover import FAILOVER, Load, deploy, resume_agent, server, wait_until_monitored
from packages import run
from stock_cluster import SERVICES, StockCluster, program

FAULTS = ("node_killed", "node_cut_off", "node_paused", "agent_dead")
SYSTEMS = {"Trireme": Cluster, "stock": StockCluster}
WORKLOADS = {
    "deployment": ("deployments", {}), "statefulset": ("statefulsets", {}),
    "deployment-15s": ("deployments", FAILOVER), "statefulset-15s": ("statefulsets", FAILOVER),
}
VICTIM, SURVIVOR = NODES
# Kubernetes' grace period of 50 s, its toleration of 300 s, a pod's 30 s to end, and a margin.
FAULT_SECONDS = 420
# Between the faults of two clusters, so that their pods do not start at the same time on the same processors.
STAGGER_SECONDS = 3
# Between two requests to a Service, at first and from `FIRST_SECONDS` after the fault on. All clusters share the processors.
FIRST_PAUSE_SECONDS, LATER_PAUSE_SECONDS, FIRST_SECONDS = 0.1, 0.5, 20


def spread(nodes: Nodes, name: str) -> dict[str, str]:
    """Waits until each node has a ready pod of a workload, and returns the UID for each node."""
    def are_ready(found: Any) -> bool:
        return [holds(it) and "deletionTimestamp" not in it["metadata"] for it in found["items"]] == [True] * len(NODES)

    while True:
        pods = nodes.until(f"pods?labelSelector=app={name}", are_ready, seconds=180)["items"]
        if len(uids := {it["spec"]["nodeName"]: it["metadata"]["uid"] for it in pods}) == len(NODES):
            return uids
        nodes.call("DELETE", f"pods/{pods[0]['metadata']['name']}")


def pace(loads: list[Load], pause_seconds: float) -> None:
    for load in loads:
        load.pause_seconds = pause_seconds


def times(load: Load, uids: dict[str, str], begun: float) -> str:
    """When the last request went to the failed node, lost or answered, and when a new pod answered first."""
    last = max(load.last_loss, load.last_answers[uids[VICTIM]], begun)
    replaced = [at for uid, at in load.first_answers.items() if uid not in uids.values()]
    return f"{last - begun:.1f} / " + (f"{min(replaced) - begun:.1f}" if replaced else "none")


def measure(system: str, fault: str, ready: threading.Barrier, failed: threading.Event) -> list[str]:
    """The times of each workload. The fault begins when all clusters are ready."""
    with Nodes.running(kind=SYSTEMS[system]) as nodes, contextlib.ExitStack() as cleanup:
        for name in (VICTIM, *(f"{service}-{VICTIM}" for service in SERVICES)):
            cleanup.callback(resume_agent, nodes, name)
        for node in NODES:
            nodes.until(f"/api/v1/nodes/{node}", lambda found: not found["spec"].get("taints"))
            wait_until_monitored(nodes, node)
        spec = {"containers": [server("sleep 9999 & wait", probe="startupProbe")]}
        addresses = [deploy(nodes, plural, name, annotations, spec) for name, (plural, annotations) in WORKLOADS.items()]
        pods = [spread(nodes, name) for name in WORKLOADS]
        loads = [Load(nodes, SURVIVOR, address, LATER_PAUSE_SECONDS) for address in addresses]
        for load, uids in zip(loads, pods, strict=True):
            load.start()
            cleanup.callback(load.join)
            cleanup.callback(load.done.set)
            wait_for("both pods to answer", lambda load=load, uids=uids: set(uids.values()) <= set(load.last_answers))
        failed.wait(ready.wait() * STAGGER_SECONDS)
        pace(loads, FIRST_PAUSE_SECONDS)
        failed.wait(LATER_PAUSE_SECONDS)
        begun = time.monotonic()
        for _ in node_failover.FAULTS[fault].inject(nodes, VICTIM):
            failed.wait(FIRST_SECONDS)
            pace(loads, LATER_PAUSE_SECONDS)
            failed.wait(FAULT_SECONDS - FIRST_SECONDS)
            row = [times(load, uids, begun) for load, uids in zip(loads, pods, strict=True)]
        return row


def main(faults: Sequence[str]) -> None:
    """Prints the table."""
    for name in ("kube-apiserver", "kubelet", "kube-proxy"):
        print(f"stock {name}: {run(program(name), '--version').strip()}", flush=True)
    cases = [(system, fault) for fault in faults for system in SYSTEMS]
    ready, failed = threading.Barrier(len(cases)), threading.Event()

    def give_up() -> None:
        failed.set()
        ready.abort()

    with ThreadPoolExecutor(len(cases)) as pool, contextlib.ExitStack() as cleanup:
        cleanup.callback(give_up)
        futures = [pool.submit(measure, *case, ready, failed) for case in cases]
        for future in as_completed(futures):
            future.result()
    print(f"Seconds until no request goes to the node / until a new pod answers; none: not within {FAULT_SECONDS} s")
    lines = [["fault", "system", *WORKLOADS], ["---"] * (2 + len(WORKLOADS))]
    lines += [[fault, system, *future.result()] for (system, fault), future in zip(cases, futures, strict=True)]
    print("\n".join(f"| {' | '.join(line)} |" for line in lines))
