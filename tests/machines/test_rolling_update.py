"""A rolling update under load, while leaders are killed: no request fails."""

import collections
import threading

from case import PORT, Case
from client import Client
from cluster import LAN, wait_for

REPLICAS = 4
MASTERS = {"m1": 6443, "m2": 6444, "m3": 6445}


def template(version):
    script = f"echo {version} >/tmp/index.html; trap exit TERM; httpd -f -p {PORT} -h /tmp & wait"
    container = {
        "name": "web", "image": "localhost/busybox:1", "command": ["sh", "-c", script],
        "readinessProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 1},
        "lifecycle": {"preStop": {"sleep": {"seconds": 15}}},
    }
    return {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}}


class RollingUpdate(Case):
    images = ["pause", "busybox"]
    options = {"masters": len(MASTERS), "server_flags": ["--load-balancer-pool=172.31.0.200"]}

    def test_no_request_fails(self):
        self.api.create("deployments/web", spec={
            "replicas": REPLICAS, "selector": {"matchLabels": {"app": "web"}}, "template": template("v1"),
            "strategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}, "minReadySeconds": 2,
        })
        spec = self.service("web", type="LoadBalancer")
        ways = {
            "ClusterIP": (self.pod("client", "n1"), spec["clusterIP"], 80),
            "NodePort": (self.lan, self.n2.ip, spec["ports"][0]["nodePort"]),
            "LoadBalancer": (self.lan, *self.balancer_ips("web"), 80),
        }
        self.eventually(lambda: self.api.get("deployments/web", "status.availableReplicas"), REPLICAS, 120)
        self.eventually(lambda: {fetch(*way) for way in ways.values()}, {"v1"})

        answers, done = {name: collections.Counter() for name in ways}, threading.Event()
        clients = [threading.Thread(target=load, args=(ways[name], answers[name], done)) for name in ways]
        for client in clients:
            client.start()
        try:
            self.update_and_kill_leaders()
        finally:
            done.set()
            for client in clients:
                client.join()
        print({name: dict(counts) for name, counts in answers.items()}, end=" ", flush=True)
        self.assertEqual([set(counts) for counts in answers.values()], [{"v1", "v2"}] * len(ways))

    def update_and_kill_leaders(self):
        self.api.patch("deployments/web", spec={"template": template("v2")})
        masters = {name: Client(self.cluster, server=(LAN, port)) for name, port in MASTERS.items()}
        leads = lambda name: "\ntrireme_raft_leads 1" in masters[name].request("GET", "/metrics")[1]
        leader = lambda: wait_for("a leader", lambda: next(filter(leads, masters), None))
        pods = lambda version: sum(f"echo {version}" in str(pod["spec"]) for pod in self.api.get("pods", "items") or [])
        for updated in range(1, REPLICAS + 1):
            wait_for("the next pod", lambda: pods("v2") >= updated, pause=0.3)
            victim = leader()
            self.cluster.kill(victim)
            leader()
            self.cluster.start(victim)
            wait_for(f"{victim} to serve", lambda: masters[victim].request("GET", "/readyz")[0] == 200)
        self.eventually(lambda: (pods("v1"), pods("v2")), (0, REPLICAS), 120)


def fetch(client, address, port):
    return client.get(address, port).strip().split("\n")[-1]


def load(way, answers, done):
    """A new connection for each request, and no second try."""
    while not done.wait(0.02):
        answers[fetch(*way)] += 1
