"""`./x bench service`: how soon a changed endpoint is in force on all nodes, and what a ClusterIP costs a connection.

kube-proxy in nftables mode is measured beside the agent when TRIREME_PEERS or PATH has it.
"""

import os
import re
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from case import PORT, running_cluster, start_pod
from client import Client, machine
from cluster import NODES, wait_for

# kube-proxy's default is a pause of a second between two changes of its rules.
KUBE_PROXY_FLAGS = ["--proxy-mode=nftables", "--iptables-min-sync-period=0s", "--conntrack-max-per-core=0", "--oom-score-adj=0"]
CONNECTIONS = 2000
COLUMNS = ["proxy", "Services", "change p50 / p99, ms", "direct: per s, p50 / p99 µs", "ClusterIP: the same", "MB on a node"]


def main(sizes, changes):
    kube_proxy = shutil.which("kube-proxy", path=f"{os.environ.get('TRIREME_PEERS', '')}:{os.environ['PATH']}")
    row(*COLUMNS)
    row(*["---"] * len(COLUMNS))
    with running_cluster(["pause"]) as cluster:
        measure(cluster, "the whole agent", "n1", sizes, changes)
    if not kube_proxy:
        return print("SKIPPED: kube-proxy is not installed")
    with running_cluster(["pause"], agent_flags=["--no-service-proxy"]) as cluster:
        for node in NODES:
            cluster.define(f"proxy-{node}", node, kube_proxy, "--kubeconfig", cluster.variables["KUBECONFIG"], *KUBE_PROXY_FLAGS)
        measure(cluster, "kube-proxy", "proxy-n1", sizes, changes)


def measure(cluster, title, process, sizes, changes):
    api, nodes = Client(cluster), [machine(cluster, node) for node in NODES]
    client, *servers = (start_pod(cluster, api, name, node) for name, node in [("client", "n1"), ("a", "n1"), ("b", "n2")])
    address = add_service(api, "measured", [servers[0].ip])
    for present, size in zip([1, *sizes], sizes):
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda n: add_service(api, f"s{n}", [f"10.{k}.{n >> 8}.{n & 255}" for k in (1, 2, 3)]), range(present, size)))
        # The first two changes wait until the proxies have caught up.
        delays = [change_endpoint(api, nodes, address, servers[turn % 2]) for turn in range(changes + 2)][2:]
        change_endpoint(api, nodes, address, servers[1])
        resident_kb = re.search(r"VmRSS:\s+(\d+)", Path(f"/proc/{cluster.pid(process)}/status").read_text())[1]
        row(title, size, percentiles(delays, 1e3), connect(client, servers[1].ip, PORT), connect(client, address, 80),
            int(resident_kb) // 1024)


def add_service(api, name, addresses):
    api.create(f"endpointslices/{name}", {"kubernetes.io/service-name": name}, addressType="IPv4", ports=[{"port": PORT}],
               endpoints=[{"addresses": [address]} for address in addresses])
    return api.create(f"services/{name}", spec={"ports": [{"port": 80}]})["spec"]["clusterIP"]


def change_endpoint(api, nodes, address, server):
    """The seconds from before the write until a connection from each node has reached the new endpoint."""
    time.sleep(0.1)  # Each change meets an idle proxy.
    began = time.monotonic()
    api.patch("endpointslices/measured", endpoints=[{"addresses": [server.ip]}])
    for node in nodes:
        wait_for("the change", lambda: node.call(address, 80, seconds=0.02)[0] == server.name, seconds=900, pause=0.001)
    return time.monotonic() - began


def connect(client, address, port):
    """One connection after the other, from the SYN to the server's answer."""
    times = []
    for _ in range(CONNECTIONS):
        with client.socket(address) as connection:
            began = time.monotonic()
            connection.connect((address, port))
            connection.recv(100)
            times.append(time.monotonic() - began)
    return f"{len(times) / sum(times):.0f}, {percentiles(times, 1e6)}"


def percentiles(seconds, scale):
    return " / ".join(f"{sorted(seconds)[int(len(seconds) * share)] * scale:.0f}" for share in (0.5, 0.99))


def row(*cells):
    print("|", " | ".join(map(str, cells)), "|", flush=True)
