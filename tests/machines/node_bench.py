#!/usr/bin/env python3
"""One node: how fast bound pods become ready, and what its agent costs while nothing changes."""

import argparse
import json
import math
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True

from node_api import CTR, Nodes, holds, pod
from stock_kubelet import use_stock_kubelet

IMAGE = "localhost/trireme/pause:1"


def start_pods(nodes, node, names):
    """Creates bound pods at once, and returns the seconds that each took to be ready."""
    created, took = {}, {}

    def create(name):
        created[name] = time.monotonic()
        nodes.call("POST", "pods", pod(name, {"name": "c", "image": IMAGE}, nodeName=node))

    with nodes.request("GET", "pods?watch=true") as events, ThreadPoolExecutor(1) as pool:
        creations = pool.map(create, names)
        while len(took) < len(names):
            found = json.loads(events.readline())["object"]
            if found["status"]["phase"] == "Failed":
                sys.exit(f"a pod has failed: {found['status']}")
            if (name := found["metadata"]["name"]) in created and holds(found):
                took.setdefault(name, time.monotonic() - created[name])
        list(creations)
    return sorted(took.values())


def usage(pid):
    """Processor seconds and resident megabytes of a process."""
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(") ", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), int(fields[21]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def measure(nodes, node, process, args):
    alone = sorted(start_pods(nodes, node, [f"{node}-alone-{n}"])[0] for n in range(3))[1]
    begun = time.monotonic()
    took = start_pods(nodes, node, [f"{node}-{n}" for n in range(args.pods)])
    rate, (before, _) = args.pods / (time.monotonic() - begun), usage(nodes.pid(process))
    time.sleep(args.idle_seconds)
    after, megabytes = usage(nodes.pid(process))
    nodes.call("DELETE", "pods?gracePeriodSeconds=1")
    nodes.until("pods", lambda found: not found["items"], 300)
    p99, percent = took[math.ceil(len(took) * 0.99) - 1], (after - before) / args.idle_seconds * 100
    return f"{alone:.2f} s | {rate:.1f} | {p99:.1f} s | {megabytes:.0f} MB | {percent:.1f} %"


def measure_containerd(nodes, pods):
    """Two containers for each pod by `ctr`, without network, volumes or API."""
    begun = time.monotonic()
    start = f"{CTR} run --detach --null-io --cgroup /{nodes.cgroup}-ctr/@ {IMAGE} bare-@"
    nodes.shell("n1", f"seq {2 * pods} | xargs -P 8 -I @ {start}")
    return f"| {pods / (time.monotonic() - begun):.1f} | | |"


def main():
    parser = argparse.ArgumentParser(prog="./x bench node", description=__doc__)
    parser.add_argument("--pods", type=int, default=100, choices=range(1, 108), metavar="1..107")
    parser.add_argument("--idle-seconds", type=int, default=30)
    args, kubelet = parser.parse_args(), Path(os.environ.get("TRIREME_PEERS", "/usr/bin"), "kubelet")
    print(f"| | one pod | pods a second, of {args.pods} | p99 | idle memory | idle processor |\n{'| --- ' * 6}|")
    with Nodes.running() as nodes:
        print(f"| trireme agent | {measure(nodes, 'n1', 'n1', args)} |", flush=True)
        if kubelet.exists():
            print(f"| kubelet {use_stock_kubelet(nodes, 'n2', kubelet)} | {measure(nodes, 'n2', 'kubelet-n2', args)} |", flush=True)
        print(f"| containerd by ctr | {measure_containerd(nodes, args.pods)} |")
    if not kubelet.exists():
        print("SKIPPED: the stock kubelet is not in TRIREME_PEERS")


if __name__ == "__main__":
    main()
