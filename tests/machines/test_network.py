"""Traffic between real pods, nodes and a machine beside them."""

import json
import os
import re
import signal
import struct
import subprocess
import time
from socket import SOCK_DGRAM, SOCK_STREAM

import images
import runtimes
from case import PORT, Case
from client import Client
from cluster import BINARY, LAN, NODES, wait_for
from packages import cached, library_path, run, unpack
from traffic import dns_answer, forever, greet

DNS = "10.96.0.10"


class DualStackOverVxlan(Case):
    images = ["pause", "busybox"]
    options = {"server_flags": [
        "--cluster-cidr=10.42.0.0/16,fd42::/56", "--service-cluster-ip-range=10.96.0.0/16,fd96::/112",
        "--load-balancer-pool=172.31.0.200-172.31.0.210",
    ]}

    def test_pods_reach_each_other_at_once(self):
        pods = [self.pod("a", "n1"), self.pod("b", "n1"), self.pod("c", "n2")]
        for family in (0, 1):
            for server in pods:
                for client in pods:
                    self.assertEqual(client.call(server.addresses[family], PORT), (server.name, client.addresses[family]))
                self.assertEqual(self.n1.call(server.addresses[family], PORT)[0], server.name)
        self.lan.serve(PORT)
        self.assertEqual(pods[0].call(LAN, PORT), ("lan", self.n1.ip))
        pods[2].serve_udp(7, lambda datagram, _: datagram)
        with pods[0].connect(pods[2].ip, 7, SOCK_DGRAM) as client:
            self.assertEqual(client.send(bytes(9000)), len(client.recv(9999)))
        self.assertIn("mtu 1450", run("nsenter", f"--net={pods[0].namespace}", "ip", "link", "show", "eth0"))

    def test_cluster_ips_and_affinity(self):
        addresses = self.service("web", ipFamilyPolicy="RequireDualStack")["clusterIPs"]
        self.reaches(self.n1, addresses[0], 80, "refused")
        a, b = self.pod("a", "n1", "web"), self.pod("b", "n2", "web")
        for client in (a, b, self.n1):
            for address in addresses:
                self.reaches(client, address, 80, "a b")
        # The lower bits of a connection's mark belong to other programs.
        marks = re.findall(r" mark=(\d+)", self.cluster.shell("n1", "cat /proc/net/nf_conntrack"))
        self.assertEqual({int(mark) & 0xFFFFFF for mark in marks}, {0})
        self.api.patch("services/web", spec={"sessionAffinity": "ClientIP"})
        self.eventually(lambda: len({a.call(addresses[1], 80) for _ in range(30)}), 1)
        self.api.patch("services/web", spec={"internalTrafficPolicy": "Local", "ipFamilyPolicy": "SingleStack"})
        self.reaches(b, addresses[0], 80, "b")
        self.reaches(b, addresses[1], 80, "dropped")

    def test_a_udp_flow_follows_the_endpoints(self):
        a, _ = self.pod("a", "n1", "web"), self.pod("b", "n2")
        spec = self.service("web", type="NodePort")
        flows = [a.connect(spec["clusterIP"], 80, SOCK_DGRAM, 1),
                 self.lan.connect(self.n1.ip, spec["ports"][1]["nodePort"], SOCK_DGRAM, 1)]
        self.eventually(lambda: [greet(flow)[0] for flow in flows], ["a", "a"])
        self.api.patch("services/web", spec={"selector": {"app": "b"}})
        self.eventually(lambda: [greet(flow)[0] for flow in flows], ["b", "b"])

    def test_only_unanswered_connections_leave_a_removed_endpoint(self):
        a, _ = self.pod("a", "n1", "web"), self.pod("b", "n2")
        address = self.service("web")["clusterIP"]
        self.reaches(self.n2, address, 80, "a")
        answered = self.enterContext(self.n2.connect(address, 80, seconds=60))
        self.assertEqual(greet(answered)[0], "a")
        silence = f"add table ip t; add chain ip t c {{ type filter hook input priority 0; }}; add rule ip t c tcp dport {PORT} drop"
        run("nsenter", f"--net={a.namespace}", "nft", silence, env=self.cluster.variables)
        waiting = self.enterContext(self.n2.socket(address))
        waiting.setblocking(False)
        waiting.connect_ex((address, 80))
        self.api.patch("services/web", spec={"selector": {"app": "b"}})
        # The kernel sends the first packet again, after pauses that double.
        waiting.settimeout(100)
        self.assertEqual(greet(waiting)[0], "b")
        tracked = self.cluster.shell("n2", "cat /proc/net/nf_conntrack")
        self.assertRegex(tracked, f"sport={answered.getsockname()[1]} dport=80 src={a.ip} ")

    def test_external_traffic_policy_local(self):
        self.pod("a", "n1", "web")
        spec = self.service("web", type="LoadBalancer", externalTrafficPolicy="Local")
        port, [address] = spec["ports"][0]["nodePort"], self.balancer_ips("web")
        self.eventually(lambda: self.lan.call(address, 80), ("a", LAN))
        self.eventually(lambda: [self.lan.call(ip, port) for ip in NODES.values()], [("a", LAN), ("dropped", None)])
        self.reaches(self.n2, address, 80, "a")
        self.eventually(lambda: [self.lan.get(ip, spec["healthCheckNodePort"])[9:12] for ip in NODES.values()], ["200", "503"])
        self.api.patch("services/web", spec={"loadBalancerSourceRanges": [f"{self.n2.ip}/32"]})
        self.reaches(self.lan, address, 80, "dropped")
        self.reaches(self.n2, address, 80, "a")

    def test_a_balancer_moves_when_its_node_dies(self):
        for node in NODES:
            self.pod(node, node, "web")
        self.service("web", type="LoadBalancer", externalTrafficPolicy="Local", loadBalancerIP="172.31.0.205")
        answering = lambda: self.lan.call("172.31.0.205", 80, seconds=0.2)[0]
        holder = wait_for("an answer", lambda: {answering()} & set(NODES)).pop()
        self.cluster.shell("lan", f"ip link set {holder} nomaster")
        cut = time.monotonic()
        try:
            self.eventually(answering, *(set(NODES) - {holder}), seconds=10 if "TRIREME_TEST_DURATIONS" in os.environ else 60)
            print(f"moved in {time.monotonic() - cut:.1f} s ", end="", flush=True)
        finally:
            self.cluster.shell("lan", f"ip link set {holder} master br0")
        self.eventually(answering, holder)

    def test_two_services_share_an_address(self) -> None:
        for name, node, protocol, policy in (("a", "n1", "TCP", "Local"), ("b", "n2", "UDP", "Cluster")):
            self.pod(name, node)
            self.service(name, type="LoadBalancer", loadBalancerIP="172.31.0.209", externalTrafficPolicy=policy,
                         ports=[{"protocol": protocol, "port": 53, "targetPort": PORT}])
        self.eventually(lambda: [self.lan.call("172.31.0.209", 53, kind)[0] for kind in (SOCK_STREAM, SOCK_DGRAM)], ["a", "b"])

    def test_an_external_ip_takes_no_port_of_the_cluster(self):
        pod = self.pod("a", "n1", "web")
        ports = [{"name": f"p{port}", "port": port, "targetPort": PORT} for port in (83, 2380)]
        self.service("web", ports=ports, externalIPs=[self.n1.ip, self.n2.ip, "192.0.2.1"])
        self.reaches(pod, "192.0.2.1", 2380, "a")
        for client in (pod, self.n1, self.lan):
            for node in (self.n1, self.n2):
                self.reaches(client, node.ip, 83, "a")
                self.reaches(client, node.ip, 2380, "refused")

    def test_host_ports(self):
        self.allow_host_access()
        ports = [{"containerPort": PORT, "hostPort": 81}, {"containerPort": PORT, "hostPort": 82, "hostIP": "127.0.0.1"}]
        pod = self.pod("a", "n1", ports=ports)
        self.assertEqual(self.lan.call(self.n1.ip, 81), ("a", LAN))
        self.reaches(pod, self.n1.ip, 81, "a")
        # CRI-O maps host ports itself, and not those on loopback.
        if runtimes.chosen() != "crio":
            self.reaches(self.n1, "127.0.0.1", 82, "a")
        self.reaches(self.lan, self.n1.ip, 82, "refused")
        self.api.delete("pods/a")
        self.reaches(self.lan, self.n1.ip, 81, "refused")

    def test_policies_follow_labels(self):
        server = self.pod("web", "n1", ports=[{"name": "main", "containerPort": PORT}])
        near, far = self.pod("near", "n1"), self.pod("far", "n2", "friend")
        cluster_ip = self.service("web")["clusterIP"]
        rule = {"from": [{"podSelector": {"matchLabels": {"app": "friend"}}}], "ports": [{"port": "main"}]}
        self.api.create("networkpolicies/web", spec={"podSelector": {"matchLabels": {"app": "web"}}, "ingress": [rule]})
        for target in [(cluster_ip, 80), (server.addresses[1], PORT)]:
            for client, expected in [(near, "dropped"), (far, "web"), (self.n1, "web")]:
                self.reaches(client, *target, expected)
        self.assertEqual(far.call(server.ip, PORT, SOCK_DGRAM)[0], "dropped")
        self.api.patch("pods/far", metadata={"labels": {"app": "stranger"}})
        self.reaches(far, server.ip, PORT, "dropped")
        self.api.delete("networkpolicies/web")
        self.reaches(far, server.ip, PORT, "web")

    def test_a_policy_holds_from_the_first_packet(self):
        self.lan.serve(9001, "denied")
        self.lan.serve(9002, "allowed")
        rule = {"to": [{"ipBlock": {"cidr": f"{LAN}/32"}}], "ports": [{"port": 9002, "endPort": 9003}]}
        self.api.create("networkpolicies/out", spec={"podSelector": {}, "policyTypes": ["Egress"], "egress": [rule]})
        # Policies and pods reach a node by separate watches. An isolated pod shows that the policy is there.
        earlier = self.pod("earlier", "n1")
        self.eventually(lambda: f" {earlier.ip} : jump" in self.cluster.shell("n1", "nft list map ip trireme egress-pods"), True)
        script = f"for to in '-w 1 {LAN} 9001' '-w 30 {LAN} 9002'; do sleep 1 | nc $to >>/dev/termination-log & done; wait"
        container = {"name": "main", "image": "localhost/busybox:1", "command": ["sh", "-c", script]}
        self.api.create("pods/a", spec={"nodeName": "n1", "restartPolicy": "Never", "containers": [container]})
        self.eventually(lambda: self.api.get("pods/a", "status.phase"), "Succeeded", 60)
        [status] = self.api.get("pods/a", "status.containerStatuses")
        self.assertEqual(status["state"]["terminated"]["message"], f"allowed {self.n1.ip}")

    def test_names(self):
        pod, domain, asked = self.pod("a", "n1", "db"), f"{self.api.namespace}.svc.cluster.local.", []
        addresses = self.service("web", ipFamilyPolicy="PreferDualStack")["clusterIPs"]
        self.service("db", clusterIP="None")
        self.service("away", type="ExternalName", externalName="far.example")
        self.service("many", clusterIP="None", selector=None)
        many = [f"192.0.2.{host}" for host in range(1, 200)]
        self.api.create("endpointslices/many", {"kubernetes.io/service-name": "many"}, addressType="IPv4",
                        endpoints=[{"addresses": [address]} for address in many])
        self.lan.serve_udp(53, lambda question, _: asked.append(question) or dns_answer(question, "192.0.2.1"))
        self.lan.serve_udp(54, lambda question, _: dns_answer(question, "192.0.2.2"))
        stubs = json.dumps({"corp.example": [f"{LAN}:54"]})
        Client(self.cluster, "kube-system").create("configmaps/kube-dns", data={"stubDomains": stubs})
        self.addCleanup(Client(self.cluster, "kube-system").delete, "configmaps/kube-dns")
        answers = {
            f"WEB.{domain}": addresses[:1], f"+tcp web.{domain} AAAA": addresses[1:], f"db.{domain}": [pod.ip],
            f"_tcp._tcp.web.{domain} SRV": [f"0 100 80 web.{domain}"], f"-x {addresses[1]}": [f"web.{domain}"],
            f"away.{domain}": ["far.example.", "192.0.2.1"], "far.example": ["192.0.2.1"], "a.corp.example": ["192.0.2.2"],
            f"none.{domain}": [], f"many.{domain}": many, "n2": [self.n2.ip], f"-x {self.n2.ip}": ["n2."],
        }
        for question, answer in answers.items():
            self.eventually(lambda: dig(pod, question), set(answer))
        # A question that is sent again keeps its id.
        self.assertEqual(len({question[:2] for question in asked if b"far" in question}), 1, "the second answer is from the cache")
        self.cluster.kill("m1")
        try:
            for question, answer in answers.items():
                self.assertEqual(dig(pod, question), set(answer))
        finally:
            self.cluster.start("m1")
            wait_for("the master", self.api.nodes_are_ready)

    def test_restart_and_repair(self):
        a, _, address = self.pod("a", "n1"), self.pod("web", "n2"), self.service("web")["clusterIP"]
        self.reaches(a, address, 80, "web")
        self.cluster.kill("n1")
        self.assertEqual(a.call(address, 80), ("web", a.ip))
        # As CRI-O does for each pod when it starts.
        self.cluster.shell("n1", f"echo {{}} | CNI_COMMAND=CHECK timeout 20 {BINARY}")
        self.cluster.start("n1")
        self.assertEqual(self.pod("b", "n1").call(a.ip, PORT)[0], "a")
        for damage in (
            "nft flush ruleset", "nft flush table ip trireme", "nft flush map ip trireme cluster-ips", "ip link delete trireme0",
            "ip address flush dev trireme0", "ip neighbour flush dev trireme0 nud all", f"ip route delete {a.ip}",
            "bridge fdb show dev trireme0 | while read mac _; do bridge fdb delete $mac dev trireme0; done",
            "echo 0 >/proc/sys/net/ipv4/ip_forward",
        ):
            with self.subTest(damage):
                self.cluster.shell("n1", damage)
                self.reaches(a, address, 80, "web")

    def test_dns_queries_wait_for_the_next_agent(self) -> None:
        pod = self.pod("a", "n1")
        self.addCleanup(self.cluster.start, "n1")
        self.cluster.kill("n1")
        self.assertEqual([pod.call(DNS, 53, kind, 0.3)[0] for kind in (SOCK_DGRAM, SOCK_STREAM)], ["dropped"] * 2)
        self.cluster.start("n1")
        self.eventually(lambda: dig(pod, "kubernetes.default.svc.cluster.local"), {"10.96.0.1"})

        os.kill(self.cluster.pid("n1"), signal.SIGTERM)
        wait_for("the agent to end", lambda: not self.cluster.pid("n1"))
        client = self.enterContext(pod.connect(DNS, 53, SOCK_DGRAM, 60))
        client.send(struct.pack("!6H", 1, 0, 1, 0, 0, 0) + b"\x0akubernetes\x07default\x03svc\x07cluster\x05local\0\0\1\0\1")
        self.cluster.start("n1")
        self.assertEqual(client.recv(512)[-4:], bytes([10, 96, 0, 1]))

    def test_health_tells_of_changed_rules_and_leftovers_go(self):
        self.cluster.shell("n1", """ip address add 192.0.2.1/32 dev trireme0; ip route add 192.0.2.0/24 dev trireme0 proto 87
            ip neighbour add 192.0.2.2 lladdr 02:00:00:00:00:02 dev trireme0; nft flush chain ip trireme services""")
        is_healthy = self.lan.get(self.n1.ip, 10256)[9:12] == "200"
        self.assertTrue(not is_healthy or "cluster-ips" in self.cluster.shell("n1", "nft list chain ip trireme services"))
        self.eventually(lambda: self.lan.get(self.n1.ip, 10256)[9:12], "200")
        self.eventually(lambda: "192.0.2." in self.cluster.shell("n1", "ip address; ip route; ip neighbour"), False)

    def test_udp_flows_from_before_reach_a_host_port(self):
        self.allow_host_access()
        gateway = self.api.get("nodes/n1", "spec.podCIDR").replace("0/24", "1")
        flows = [self.n1.connect(address, 83, SOCK_DGRAM, 0.5) for address in (self.n1.ip, gateway, "127.0.0.1")]
        self.assertEqual({greet(flow)[0] for flow in flows}, {"refused"})
        self.pod("a", "n1", ports=[{"containerPort": PORT, "hostPort": 83, "protocol": "UDP"}])
        self.eventually(lambda: [greet(flow)[0] for flow in flows], ["a"] * 3)

    def test_pods_pass_dockers_firewall(self):
        a, web = self.pod("a", "n1"), self.pod("web", "n2")
        tools = cached("iptables", lambda root: unpack("iptables libip4tc2 libip6tc2 libxtables12 libnftnl11 libmnl0 libnetfilter-conntrack3 libnfnetlink0", root))
        # Where the agent finds an iptables it uses that, and else nft.
        program = self.cluster.folder / "n1/run/bin/iptables"
        program.parent.mkdir()
        program.write_text(f'#!/bin/sh\nLD_LIBRARY_PATH={library_path(tools)} XTABLES_LIBDIR={next(tools.glob("usr/lib/*/xtables"))} exec {tools}/usr/sbin/xtables-nft-multi iptables "$@"')
        program.chmod(0o755)
        agent = json.loads(self.cluster.file("n1", "json").read_text())[1:]
        self.addCleanup(self.cluster.shell, "n1", "nft delete table ip filter")
        for prefix, count in [(["env", f"PATH=/run/bin:{self.cluster.variables['PATH']}"], 5), ([], 4)]:
            self.cluster.kill("n1")
            self.cluster.define("n1", "n1", *prefix, *agent)
            self.pod(f"after-{count}", "n1")
            self.cluster.shell("n1", "PATH=/run/bin:$PATH; iptables -F; iptables -X; iptables -N DOCKER-USER; iptables -A FORWARD -j DOCKER-USER; iptables -P FORWARD DROP")
            self.reaches(a, web.ip, PORT, "web")
            self.reaches(web, a.ip, PORT, "a")
            self.eventually(lambda: self.cluster.shell("n1", "/run/bin/iptables -S FORWARD").count("-j ACCEPT") >= count, True)

    def test_faulty_name_servers_still_answer(self):
        pod, seen = self.pod("a", "n1"), set()

        def answer(question, _=None):
            kind, whole, has_edns = question[13:13 + question[12]].decode(), dns_answer(question, "192.0.2.1"), question[11]
            long = whole[:6] + struct.pack("!H", 100) + whole[8:] + whole[-16:] * 99
            is_first = kind not in seen
            seen.add(kind)
            if kind == "dead" or (kind == "lost" and is_first) or (kind == "silent" and has_edns):
                return b""
            return {"long": long, "cut": long[:512], "marked": long[:2] + b"\x83" + long[3:512],
                    "old": question[:2] + struct.pack("!5H", 0x8181, 0, 0, 0, 0) if has_edns else whole}.get(kind, whole)

        def over_tcp():
            with listener.accept()[0] as connection, connection.makefile("rb") as stream:
                whole = dns_answer(stream.read(int.from_bytes(stream.read(2))), "192.0.2.1")
                connection.sendall(len(whole).to_bytes(2) + whole)

        self.lan.serve_udp(55, answer)
        listener = self.lan.socket(LAN)
        listener.bind((LAN, 55))
        listener.listen()
        forever(over_tcp)
        system = Client(self.cluster, "kube-system")
        system.create("configmaps/kube-dns", data={"upstreamNameservers": json.dumps([f"{LAN}:55"])})
        self.addCleanup(system.delete, "configmaps/kube-dns")
        self.eventually(lambda: dig(pod, "plain.example"), {"192.0.2.1"})
        with pod.connect(DNS, 53, SOCK_DGRAM) as flood:
            for n in range(1100):
                flood.send(struct.pack("!6H", n, 0x100, 1, 0, 0, 0) + b"\4dead\4%04d\4gone\4test\0\0\1\0\1" % n)
                time.sleep(0.001)
        # Until the agent has read the flood, its socket has no room for a question.
        self.eventually(lambda: dig(pod, "+tries=1 +timeout=1 plain.example"), {"192.0.2.1"})
        for kind in ("other", "lost", "long", "cut", "marked", "old", "silent"):
            self.assertEqual(dig(pod, f"+tries=1 +timeout=9 {kind}.example"), {"192.0.2.1"}, kind)


class HostGateway(Case):
    options = {"agent_flags": ["--pod-network=host-gw"], "server_flags": ["--service-node-port-range=8100-8199"]}

    def test_routes_balancers_and_cleanup(self):
        self.allow_host_access()
        a, web = self.pod("a", "n1"), self.pod("web", "n2")
        self.assertEqual(a.call(web.ip, PORT), ("web", a.ip))
        self.assertIn(f"via {self.n2.ip} dev eth0", self.cluster.shell("n1", f"ip route get {web.ip}"))

        node_port = self.service("web", type="LoadBalancer")["ports"][0]["nodePort"]
        self.assertIn(node_port, range(8100, 8200))
        self.reaches(self.lan, self.n1.ip, node_port, "web")
        self.assertEqual(self.balancer_ips("web"), list(NODES.values()))
        self.service("a", type="LoadBalancer")
        self.eventually(lambda: "port 80/TCP of the nodes belongs to the Service" in str(self.api.get("events")), True)
        for address in NODES.values():
            self.reaches(self.lan, address, 80, "web")
        self.api.delete("services/web")
        self.reaches(self.lan, self.n2.ip, 80, "a")

        self.pod("ingress", "n2", ports=[{"containerPort": PORT, "hostPort": 81}])
        self.service("web", 81, type="LoadBalancer")
        self.assertEqual(self.balancer_ips("web"), [self.n1.ip])
        self.reaches(self.lan, self.n1.ip, 81, "web")
        self.reaches(self.lan, self.n2.ip, 81, "ingress")

        self.service("media", 32400, type="LoadBalancer", selector={"app": "web"})
        self.reaches(self.lan, self.n1.ip, 32400, "web")

        self.cluster.shell("n1", "nft add table ip other")
        self.cluster.kill("n1")
        agent = json.loads(self.cluster.file("n1", "json").read_text())
        run(*self.cluster.inside(*agent, "--cleanup"), env=self.cluster.variables)
        self.assertEqual(self.cluster.shell("n1", "nft list tables"), "table ip other\n")
        self.assertNotRegex(self.cluster.shell("n1", "ip link; ip route"), r"trireme|trp|10\.")


class SilentMaster(Case):
    options = {"masters": 3}

    def test_a_pods_idle_connection_is_reset(self) -> None:
        pod = self.pod("a", "n1")

        def connect_to_m3():
            client = self.enterContext(pod.connect("10.96.0.1", 443, seconds=60))
            flow = f"sport={client.getsockname()[1]} dport=443 src={LAN} dst={self.n1.ip} sport=6445 "
            return flow in self.cluster.shell("n1", "cat /proc/net/nf_conntrack") and client

        client = wait_for("a connection to m3", connect_to_m3)
        self.cluster.shell("lan", f"""nft 'add table ip t; add chain ip t c {{ type filter hook output priority 0; }}
            add rule ip t c ip daddr {self.n1.ip} tcp sport 6445 drop'""")
        self.assertRaises(ConnectionResetError, client.recv, 1)


def dig(pod, question):
    tools = cached("network-tools", images.network_tools)
    command = ["nsenter", f"--net={pod.namespace}", "chroot", tools, "dig", "+short", f"@{DNS}", *question.split()]
    return set(subprocess.run(command, capture_output=True, text=True).stdout.splitlines())
