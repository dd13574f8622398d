"""One list of scenarios for the three client libraries, on three masters behind a front door."""

import base64
import json
import os
import signal
import socket
import subprocess
import time
import unittest
import uuid
from pathlib import Path
from typing import Any

import packages
from common import run, wait_for
from driver import Driver
from proxy import Proxy

# The default of `trireme local`. This network namespace has nothing else.
FRONT_DOOR_PORT = 6440
# For a call that is meant to time out.
SHORT_SECONDS = 1.0
# Longer than the harness waits for an answer: such a call must end for another reason.
ENDLESS_SECONDS = 3600


def kubeconfig(changes: dict[str, object]) -> Any:
    """The administrator's kubeconfig, with other fields for the cluster."""
    document = json.loads(Path("flat.json").read_text())
    document["clusters"][0]["cluster"] |= changes
    return document


def save(document: object, encoding: str = "utf-8", directory: str = ".") -> str:
    path = Path(directory, f"{uuid.uuid4()}.kubeconfig")
    path.write_text(document if isinstance(document, str) else json.dumps(document), encoding=encoding)
    return str(path)


def members(field: str) -> list[str]:
    return [member[field] for member in json.loads(run("kubectl", "get", "--raw", "/trireme/cluster"))["members"]]


def sample_kubeconfigs() -> list[tuple[str, str, str]]:
    """The name of each sample, its KUBECONFIG, and what a library answers for the version of a missing key."""
    text = run("kubectl", "config", "view", "--raw", "--flatten")
    plain = kubeconfig({})
    relative = kubeconfig({"certificate-authority-data": None, "certificate-authority": "ca.crt"})
    tunnel: dict[str, object] = {"server": "https://master.invalid:6443", "proxy-url": Proxy(FRONT_DOOR_PORT).url}
    wrapped = base64.encodebytes(Path("cluster/ca.crt").read_bytes()).decode()
    return [
        ("UTF-16", save(text, "utf-16"), "0"),
        ("a byte order mark and CRLF", save(text.replace("\n", "\r\n"), "utf-8-sig"), "0"),
        ("a final ---", save(text + "---\n"), "0"),
        ("JSON with tabs", save(json.dumps(plain, indent="\t")), "0"),
        ("wrapped base64", save(kubeconfig({"certificate-authority-data": wrapped})), "0"),
        ("a list", f":missing:{save(plain | {'clusters': []})}:{save(relative | {'users': []}, directory='cluster')}", "0"),
        ("a proxy and a server name", save(kubeconfig(tunnel | {"tls-server-name": "kubernetes"})), "0"),
        ("a proxy to another name", save(kubeconfig(tunnel)), "untrusted"),
        ("another server name", save(kubeconfig({"tls-server-name": "other.invalid"})), "untrusted"),
    ]


class Commands(unittest.TestCase):
    def run_all(self, path: str) -> list[subprocess.CompletedProcess[str]]:
        commands = ("health --timeout-ms=60s", "history --brief", "cluster status", "import --check")
        trireme = ["env", f"KUBECONFIG={path}", os.environ["TRIREME_BIN"]]
        return [subprocess.run(trireme + command.split(), capture_output=True, text=True, check=False) for command in commands]

    def test_kubeconfigs_are_followed_as_by_the_libraries(self) -> None:
        for sample, path, expected in sample_kubeconfigs():
            for result in self.run_all(path):
                with self.subTest(sample):
                    self.assertEqual(result.returncode == 0, expected == "0", result)

    def test_skipping_verification_is_not_ignored(self) -> None:
        for result in self.run_all(save(kubeconfig({"insecure-skip-tls-verify": True, "certificate-authority-data": None}))):
            self.assertTrue(result.returncode == 0 if "import" in result.args else "insecure-skip-tls-verify" in result.stderr, result)


class Scenarios(unittest.TestCase):
    language = ""

    def setUp(self) -> None:
        self.name = f"/{uuid.uuid4()}"

    def client(self, **variables: str) -> Driver:
        driver = Driver(self.language, **variables)
        self.addCleanup(driver.close)
        return driver

    def session(self, ttl_seconds: int = ENDLESS_SECONDS, **variables: str) -> Driver:
        driver = self.client(**variables)
        self.assertRegex(driver("session", ttl_seconds), r"^\d+$")
        return driver

    def behind_proxy(self, ttl_seconds: int = ENDLESS_SECONDS) -> tuple[Driver, Proxy]:
        proxy = Proxy(FRONT_DOOR_PORT)
        return self.session(ttl_seconds, KUBECONFIG=save(kubeconfig({"proxy-url": proxy.url}))), proxy

    def wait_for_candidates(self, count: int) -> None:
        wait_for(f"{count} candidates", lambda: len(run("etcdctl", "get", "--prefix", "--keys-only", f"{self.name}/").split()) == count)

    def test_a_call_without_a_connection_is_not_sent(self) -> None:
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        for port in (closed, silent):
            client = self.client(TRIREME_MASTERS=f"127.0.0.1:{port.getsockname()[1]}")
            for command in ("put", "version", "leader"):
                self.assertEqual(client(command, self.name, timeout=SHORT_SECONDS), "not-sent", command)

    def test_a_wrong_ca_fails_calls_and_watches_at_once(self) -> None:
        ca = run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", "other.key", "-subj", "/CN=other")
        client = self.client(KUBECONFIG=save(kubeconfig({"certificate-authority-data": base64.b64encode(ca.encode()).decode()})))
        self.assertEqual([client(command, self.name, 1, ENDLESS_SECONDS) for command in ("put", "watch")], ["untrusted"] * 2)

    def test_local_errors_leave_the_connection_open(self) -> None:
        client, proxy = self.behind_proxy()
        tunnels = proxy.tunnels
        self.assertEqual(client("put", self.name, timeout=0), "gave-up")
        self.assertIn("printable ASCII", client("put", self.name, "é"))
        proxy.responses.clear()
        self.assertEqual(client("version", self.name, timeout=SHORT_SECONDS / 4), "gave-up")
        proxy.responses.set()
        self.assertEqual((client("version", self.name), proxy.tunnels), ("0", tunnels))

    def test_a_request_id_resolves_an_unknown_outcome(self) -> None:
        client, proxy = self.behind_proxy()
        proxy.responses.clear()
        self.assertEqual(client("put", self.name, self.name, SHORT_SECONDS), "unknown")
        proxy.responses.set()
        self.assertEqual(int(client("put", self.name, self.name)), int(client("put", self.name, self.name)))
        self.assertEqual(client("version", self.name), "1")

    def test_a_watch_of_one_key_is_cancelled(self) -> None:
        client = self.client()
        first, _, last = (client("put", self.name + suffix) for suffix in ("", "/other", ""))
        self.assertEqual(client("watch", self.name, last, SHORT_SECONDS), "gave-up")
        self.assertEqual(client("watch", self.name, first), last)

    def test_candidates_lead_in_order_with_growing_tokens(self) -> None:
        first, second, third, observer = (self.session() for _ in range(4))
        observer("observe", self.name)
        self.assertEqual(observer("next-leader"), "none")
        for number, candidate in enumerate((first, second, third), 1):
            candidate.send("lock", self.name, number)
            self.wait_for_candidates(number)
        token = 0
        for value, leader, end in (("1", first, "release"), ("2", second, "close"), ("3", third, "release")):
            self.assertLess(token, token := int(leader.receive()))
            self.assertEqual([observer("next-leader"), observer("leader", self.name)], [value] * 2)
            self.assertEqual([leader("guarded-put", self.name), leader(end), leader("guarded-put", self.name)], ["true", "ok", "false"])
        self.assertEqual(observer("next-leader"), "none")

    def test_a_lock_excludes_its_own_session_and_etcdctl(self) -> None:
        holder = self.session()
        holder("lock", self.name)
        self.assertEqual(holder("lock", self.name, timeout=SHORT_SECONDS), "gave-up")
        self.wait_for_candidates(1)
        with subprocess.Popen(["etcdctl", "lock", self.name], stdout=subprocess.DEVNULL) as etcdctl:
            self.wait_for_candidates(2)
            holder("release")
            while_held = holder("lock", self.name, timeout=SHORT_SECONDS)
            etcdctl.terminate()
        self.assertEqual((while_held, holder("lock", self.name).isdigit()), ("gave-up", True))

    def test_a_waiter_that_gave_up_unanswered_blocks_nobody(self) -> None:
        for direction in ("requests", "responses"):
            client, proxy = self.behind_proxy()
            getattr(proxy, direction).clear()
            self.assertEqual(client("lock", self.name, timeout=SHORT_SECONDS), "gave-up")
            getattr(proxy, direction).set()
            self.assertEqual((client("lock", self.name).isdigit(), client("release")), (True, "ok"))

    def test_a_failed_release_goes_on_in_the_background(self) -> None:
        holder = self.session()
        holder("lock", self.name)
        holder("release", timeout=0)
        self.wait_for_candidates(0)

    def test_a_waiter_whose_key_is_deleted_gets_no_lock(self) -> None:
        self.session()("lock", self.name)
        waiter = self.session()
        waiter.send("lock", self.name)
        self.wait_for_candidates(2)
        run("etcdctl", "del", "--prefix", self.name)
        self.assertEqual(waiter.receive(), "lock-lost")

    def test_a_revoked_lease_ends_its_session_and_its_wait(self) -> None:
        self.session()("lock", self.name)
        waiter = self.client()
        lease = int(waiter("session", 5))
        waiter.send("lock", self.name)
        self.wait_for_candidates(2)
        run("etcdctl", "lease", "revoke", f"{lease:x}")
        self.assertEqual([waiter.receive(), waiter("wait"), waiter("lock", self.name)], ["session-ended", "ok", "session-ended"])

    def test_a_cut_off_holder_ends_before_the_next_begins(self) -> None:
        holder, proxy = self.behind_proxy(5)
        token = int(holder("lock", self.name))
        proxy.requests.clear()
        self.assertLess(token, int(self.session()("lock", self.name)))
        self.assertEqual([holder("alive"), holder("wait")], ["false", "ok"])
        proxy.requests.set()
        self.assertEqual([holder("guarded-put", self.name), holder("alive")], ["false", "false"])

    def test_a_cut_off_wait_or_release_ends_with_its_session(self) -> None:
        for command, expected in (("lock", "session-ended"), ("release", "ok")):
            client, proxy = self.behind_proxy(5)
            client("lock", self.name + command)
            proxy.requests.clear()
            self.assertEqual(client(command, self.name, timeout=ENDLESS_SECONDS), expected)

    def test_lists_with_short_timeouts_leave_a_silent_master(self) -> None:
        proxy = Proxy(FRONT_DOOR_PORT)
        masters = ",".join(members("apiAddress"))
        client = self.client(KUBECONFIG=save(kubeconfig({"proxy-url": proxy.url})), TRIREME_MASTERS=masters)
        self.assertEqual(client("leader", self.name), "none")
        tunnels = proxy.tunnels
        proxy.responses.clear()
        # Together they end before a ping would find the silence.
        for _ in range(4):
            client("leader", self.name, timeout=SHORT_SECONDS)
        self.assertGreater(proxy.tunnels, tunnels)

    def test_a_paused_master_ends_no_session_of_5_s(self) -> None:
        sessions = [self.session(5, TRIREME_MASTERS=masters) for masters in ["", ",".join(members("apiAddress"))] * 3]
        for name in members("name"):
            pid = int(Path("cluster", name, "pid").read_text())
            os.kill(pid, signal.SIGSTOP)
            # The fault outlasts the TTL.
            time.sleep(7)
            os.kill(pid, signal.SIGCONT)
            self.assertEqual([session("alive") for session in sessions], ["true"] * len(sessions), name)
            wait_for("all masters", lambda: run("etcdctl", "endpoint", "health") is not None)

    def test_kubeconfigs_are_followed_as_by_kubectl(self) -> None:
        for sample, path, expected in sample_kubeconfigs():
            with self.subTest(sample):
                kubectl = subprocess.run(["env", f"KUBECONFIG={path}", "kubectl", "get", "--raw=/api"], capture_output=True, check=False)
                self.assertEqual(kubectl.returncode == 0, expected == "0", kubectl.stderr)
                client = self.client(KUBECONFIG=path)
                self.assertEqual(client.connected, "ok")
                self.assertEqual(client("version", self.name), expected)

    def test_unsupported_fields_are_refused_by_name(self) -> None:
        insecure = kubeconfig({"insecure-skip-tls-verify": True, "certificate-authority-data": None})
        self.assertIn("insecure-skip-tls-verify", self.client(KUBECONFIG=save(insecure)).connected)
        self.assertIn("proxy-url", self.client(KUBECONFIG=save(kubeconfig({"proxy-url": "socks5://127.0.0.1:1080"}))).connected)


def install() -> None:
    packages.install()
    packages.check_python_builds()


def test() -> None:
    run(os.environ["TRIREME_BIN"], "local", "--dir=cluster", "up", "--nodes=0")
    os.environ.update(KUBECONFIG="cluster/kubeconfig", ETCDCTL_CACERT="cluster/ca.crt")
    os.environ.update(ETCDCTL_CERT="cluster/admin.crt", ETCDCTL_KEY="cluster/admin.key", ETCDCTL_ENDPOINTS=",".join(members("etcdUrl")))
    Path("flat.json").write_text(run("kubectl", "config", "view", "--raw", "--flatten", "--minify", "--output=json"))
    suite = unittest.defaultTestLoader.loadTestsFromTestCase(Commands)
    for language in packages.LANGUAGES:
        suite.addTests(unittest.defaultTestLoader.loadTestsFromTestCase(type(language, (Scenarios,), {"language": language})))
    assert unittest.TextTestRunner().run(suite).wasSuccessful()
