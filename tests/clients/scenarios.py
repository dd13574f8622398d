"""One list of scenarios for the three client libraries, on three masters behind a front door."""

import base64
import json
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import packages
from common import run, wait_for
from mirrors import Mirrors
from proxy import Proxy
from scenario import (
    ENDLESS_SECONDS,
    FAILOVER_SECONDS,
    FRONT_DOOR_PORT,
    SHORT_SECONDS,
    Scenario,
    cut_from_peers,
    followers,
    kubeconfig,
    members,
    port_of,
    put,
    save,
)
from transactions import Transactions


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


def sample_proxies(test: unittest.TestCase) -> list[tuple[str, dict[str, str], bool]]:
    """The name of each sample, its environment, and whether the cluster is reached."""
    working = Proxy(FRONT_DOOR_PORT).url
    silent_port = test.enterContext(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
    # This address leads to this network namespace, and does not count as loopback.
    direct = f"0.0.0.0:{FRONT_DOOR_PORT}"

    def sample(server: str, **variables: str) -> dict[str, str]:
        return variables | {"KUBECONFIG": save(kubeconfig({"server": f"https://{server}", "tls-server-name": "kubernetes"}))}

    return [
        ("only the proxy knows the name", sample("master.invalid:6443", HTTPS_PROXY=working), True),
        ("the direct route is silent", sample(f"0.0.0.0:{silent_port}", https_proxy=working), True),
        ("the proxy is silent", sample(direct, https_proxy=f"127.0.0.1:{silent_port}"), True),
        ("the proxy is malformed", sample(direct, https_proxy="ftp://["), True),
        ("NO_PROXY", sample("master.invalid:6443", https_proxy=working, NO_PROXY="other, .invalid"), False),
        ("loopback", sample("127.0.0.1:1", https_proxy=working), False),
    ]


def issue_certificate(directory: str, end: float) -> None:
    """Writes an administrator's user.crt and user.key."""
    Path(directory, "index").write_text("")
    settings = "[ca]\ndatabase=index\nrand_serial=yes\npolicy=any\n[any]\nO=supplied\nCN=supplied\n[user]\nextendedKeyUsage=clientAuth\n"
    Path(directory, "ca.cnf").write_text(settings)
    openssl = ["env", "-C", directory, "openssl"]
    run(*openssl, *"req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout user.key -out csr -subj /O=system:masters/CN=u".split())
    sign = "ca -batch -config ca.cnf -name ca -extensions user -md sha256 -notext -outdir . -in csr -out user.crt"
    ca = ["-cert", "../cluster/ca.crt", "-keyfile", "../cluster/m1/tls/ca.key"]
    run(*openssl, *sign.split(), *ca, "-enddate", time.strftime("%y%m%d%H%M%SZ", time.gmtime(end)))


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

    def test_the_environments_proxy_is_a_fallback(self) -> None:
        for sample, variables, is_reached in sample_proxies(self):
            # gRPC tries until its deadline.
            for command in ["health --timeout-ms=60s", "history --brief", *(["cluster status"] if is_reached else [])]:
                with self.subTest(sample):
                    trireme = [os.environ["TRIREME_BIN"], *command.split()]
                    result = subprocess.run(trireme, env=os.environ | variables, capture_output=True, check=False)
                    self.assertEqual(result.returncode == 0, is_reached, result)

    def test_skipping_verification_is_not_ignored(self) -> None:
        for result in self.run_all(save(kubeconfig({"insecure-skip-tls-verify": True, "certificate-authority-data": None}))):
            self.assertTrue(result.returncode == 0 if "import" in result.args else "insecure-skip-tls-verify" in result.stderr, result)


class Scenarios(Scenario):
    def test_a_call_without_a_connection_is_not_sent(self) -> None:
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        for port in (closed, silent):
            client = self.client(TRIREME_MASTERS=f"127.0.0.1:{port.getsockname()[1]}")
            for command in ("put", "version", "leader"):
                self.assertEqual(client(command, self.name, timeout=SHORT_SECONDS), "not-sent", command)
            for timeout in (0, SHORT_SECONDS):
                self.assertEqual(client("put", self.name, "maybe-a-resend", timeout), "unknown")

    def test_a_wrong_ca_fails_calls_and_watches_at_once(self) -> None:
        ca = run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", "other.key", "-subj", "/CN=other")
        client = self.client(KUBECONFIG=save(kubeconfig({"certificate-authority-data": base64.b64encode(ca.encode()).decode()})))
        for command, argument, expected in (("put", "", "untrusted"), ("watch", 1, "untrusted"), ("put", "maybe-a-resend", "unknown")):
            self.assertEqual(client(command, self.name, argument, ENDLESS_SECONDS), expected)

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

    def test_a_try_takes_only_a_free_lock(self) -> None:
        first, second = self.session(), self.session()
        token = int(first("try-lock", self.name))
        self.assertEqual([each("try-lock", self.name) for each in (first, second)], ["held"] * 2)
        self.assertEqual([first("guarded-put", self.name), first("release")], ["true", "ok"])
        self.assertLess(token, int(second("try-lock", self.name)))

    def test_a_lock_is_lost_with_its_key_not_its_connection(self) -> None:
        holder = self.session()
        holder("lock", self.name)
        self.assertEqual(holder("lost", timeout=SHORT_SECONDS), "gave-up")
        local = [os.environ["TRIREME_BIN"], "local", "--dir=cluster"]
        run(*local, "stop", "front")
        while_disconnected = holder("lost", timeout=SHORT_SECONDS)

        # The deletion is compacted before the holder is back.
        run("etcdctl", "del", "--prefix", self.name)
        revision = json.loads(run("etcdctl", "put", self.name, "later", "--write-out=json"))["header"]["revision"]
        run("etcdctl", "compact", str(revision))
        run(*local, "start", "front")
        self.assertEqual([while_disconnected, holder("lost"), holder("alive"), holder("release")], ["gave-up", "ok", "true", "ok"])

        holder("lock", self.name)
        self.assertEqual(holder("lost", timeout=SHORT_SECONDS), "gave-up")
        run("etcdctl", "del", "--prefix", self.name)
        self.assertEqual(holder("lost"), "ok")

    def test_a_waiter_hears_only_of_its_predecessor(self) -> None:
        for key in ("holder", "predecessor"):
            run("etcdctl", "put", f"{self.name}/{key}", "small")
        waiter, proxy = self.behind_proxy()
        waiter.send("lock", self.name)
        self.wait_for_candidates(3)
        large = "x" * 100_000
        for value in [large] * 5 + ["small"]:
            run("etcdctl", "put", f"{self.name}/holder", value)
        for key in ("holder", "predecessor"):
            run("etcdctl", "del", f"{self.name}/{key}")
        self.assertRegex(waiter.receive(), r"^\d+$")
        # Its first list may have one of the values.
        self.assertLess(proxy.relayed_bytes, 2 * len(large))

    def test_a_handover_reads_no_queue(self) -> None:
        large = "x" * 100_000
        for key, value in (("holder", large), ("predecessor", "small")):
            run("etcdctl", "put", f"{self.name}/{key}", value)
        waiter, proxy = self.behind_proxy()
        waiter.send("lock", self.name)
        wait_for("its list", lambda: proxy.relayed_bytes > len(large))
        for number in range(3):
            run("etcdctl", "put", f"{self.name}/later-{number}", large)
        for key in ("holder", "predecessor"):
            run("etcdctl", "del", f"{self.name}/{key}")
        self.assertRegex(waiter.receive(), r"^\d+$")
        self.assertLess(proxy.relayed_bytes, 2 * len(large))

    def test_a_predecessor_that_leaves_hands_nothing_over(self) -> None:
        for key in ("holder", "predecessor"):
            run("etcdctl", "put", f"{self.name}/{key}", "small")
        waiter = self.session()
        waiter.send("lock", self.name, timeout=5 * SHORT_SECONDS)
        self.wait_for_candidates(3)
        run("etcdctl", "del", f"{self.name}/predecessor")
        self.assertEqual(waiter.receive(), "gave-up")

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
        self.assertRegex(waiter("last-error"), "lease.*not")

    def test_a_cut_off_holder_ends_before_the_next_begins(self) -> None:
        holder, proxy = self.behind_proxy(5)
        token = int(holder("lock", self.name))
        proxy.requests.clear()
        self.assertLess(token, int(self.session()("lock", self.name)))
        self.assertEqual([holder("alive"), holder("wait"), holder("lost")], ["false", "ok", "ok"])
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

    def test_a_write_is_repeated_at_a_second_master_and_applied_once(self) -> None:
        client, proxy = self.behind_proxy()
        proxy.silence()
        with self.within_a_failover():
            self.assertRegex(client("put", self.name), r"^\d+$")
        tunnels = proxy.tunnels
        self.assertEqual((client("version", self.name), client.repetitions(), proxy.tunnels), ("1", 1, tunnels))

    def test_the_write_of_a_service_is_not_repeated_but_retried(self) -> None:
        for resource, is_repeated in (("configmaps", True), ("services", False)):
            client, proxy = self.behind_proxy()
            proxy.silence()
            begun = time.monotonic()
            self.assertEqual(client("create", resource, f"a{self.name[1:]}"), "ok")
            self.assertEqual(time.monotonic() - begun < FAILOVER_SECONDS, is_repeated, resource)

    def test_a_watch_leaves_a_silent_master_without_a_gap(self) -> None:
        client, proxy = self.behind_proxy()
        client("follow", self.name, put(self.name))
        for is_silent in (False, True, False):
            if is_silent:
                proxy.silence()
            revisions = [put(self.name) for _ in range(3)]
            with self.within_a_failover():
                self.assertEqual(client("events", 3), ",".join(revisions))

    def test_a_list_and_a_waiter_leave_a_silent_master(self) -> None:
        client, proxy = self.behind_proxy()
        put(f"{self.name}/holder")
        proxy.silence()
        with self.within_a_failover():
            self.assertEqual(client("leader", self.name), "value")

        waiter, proxy = self.behind_proxy()
        waiter.send("lock", self.name)
        self.wait_for_candidates(2)
        proxy.silence()
        run("etcdctl", "del", f"{self.name}/holder")
        with self.within_a_failover():
            self.assertRegex(waiter.receive(), r"^\d+$")

    def test_a_long_list_has_each_key_once_after_a_move(self) -> None:
        client, proxy = self.behind_proxy()
        for number in range(50):
            run("etcdctl", "put", f"{self.name}/{number}", "x" * 100_000)
        proxy.silence_after_bytes = proxy.relayed_bytes + 2_500_000
        self.assertEqual(client("count", f"{self.name}/"), "50")
        self.assertGreater(proxy.tunnels, 1)

    def test_a_master_that_hears_no_leader_is_left(self) -> None:
        cut, other = followers()
        proxy = Proxy(port_of(cut["apiAddress"]))
        client = self.session(KUBECONFIG=save(kubeconfig({"proxy-url": proxy.url})))
        proxy.master_port = port_of(other["apiAddress"])

        with cut_from_peers(cut), self.within_a_failover():
            self.assertRegex(client("put", self.name), r"^\d+$")
        self.assertEqual(client("version", self.name), "1")

    def test_calls_alone_end_an_outage(self) -> None:
        cut, _ = followers()
        client = self.client(TRIREME_MASTERS=cut["apiAddress"])
        with cut_from_peers(cut):
            self.assertEqual(client("outage"), "ok")
            # The signs of life go on for 3 s after their last use.
            time.sleep(5)
        wait_for("a master", lambda: client("put", self.name) and client("has-master") == "true")

    def test_slow_answers_do_not_delay_a_later_renewals_repetition(self) -> None:
        client, proxy = self.behind_proxy(5)
        proxy.delay = lambda: 1.4
        self.assertEqual(client("wait", timeout=5), "gave-up")
        proxy.delay = lambda: 0
        proxy.silence()
        self.assertEqual(client("wait", timeout=7), "gave-up")

    def test_slow_answers_end_no_session(self) -> None:
        client, proxy = self.behind_proxy(5)
        proxy.delay = lambda: 1.2
        self.assertEqual([client("wait", timeout=8), client("last-error"), client.repetitions()], ["gave-up", "none", 0])

    def test_no_call_is_repeated_on_a_distant_link(self) -> None:
        client, proxy = self.behind_proxy()
        proxy.delay = lambda: 0.2
        self.assertEqual({client("version", self.name) for _ in range(30)}, {"0"})
        self.assertEqual(client.repetitions(), 0)

    def test_few_calls_are_repeated_when_all_masters_are_slow(self) -> None:
        client, proxy = self.behind_proxy()
        delays = random.Random(1)
        proxy.delay = lambda: delays.uniform(0, 0.8)
        self.assertEqual({client("version", self.name) for _ in range(30)}, {"0"})
        self.assertLessEqual(client.repetitions(), 3)

    def test_closing_an_ended_session_revokes_its_lease(self) -> None:
        holder, proxy = self.behind_proxy(9)
        holder("lock", self.name)
        # The next renewal arrives, so the lease outlasts the session by a third of its TTL.
        proxy.responses.clear()
        self.assertEqual(holder("wait"), "ok")
        self.assertNotEqual(holder("last-error"), "none")
        proxy.responses.set()
        holder("close")
        self.assertEqual(run("etcdctl", "get", "--prefix", f"{self.name}/"), "")

    def test_the_program_is_told_when_it_has_no_master(self) -> None:
        client, proxy = self.behind_proxy()
        self.assertEqual([client("outage", timeout=3 * SHORT_SECONDS), client("has-master")], ["gave-up", "true"])
        proxy.responses.clear()
        self.assertEqual([client("outage"), client("has-master"), client("master", timeout=SHORT_SECONDS)], ["ok", "false", "gave-up"])
        proxy.responses.set()
        self.assertEqual([client("master"), client("has-master")], ["ok", "true"])
        self.assertRegex(client.log.read_text(), "(?s)no master answers.*a master serves again")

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

    def test_the_environments_proxy_is_a_fallback(self) -> None:
        for sample, variables, is_reached in sample_proxies(self):
            with self.subTest(sample):
                answer = self.client(**variables)("version", self.name, timeout=60 if is_reached else SHORT_SECONDS)
                self.assertEqual(answer, "0" if is_reached else "not-sent")

    def test_renewed_certificate_files_are_read_again(self) -> None:
        files = kubeconfig({"certificate-authority-data": None, "certificate-authority": "ca.crt"})
        files["users"][0]["user"] = {"client-certificate": "user.crt", "client-key": "user.key"}
        directories = [tempfile.mkdtemp(dir=".") for _ in range(2)]
        end = time.time() + 20
        clients = []
        for directory in directories:
            issue_certificate(directory, end)
            shutil.copy("cluster/admin.crt", f"{directory}/ca.crt")
            client = self.client(KUBECONFIG=save(files, directory=directory))
            self.assertEqual(client("version", self.name), "untrusted")
            shutil.copy("cluster/ca.crt", directory)
            self.assertEqual(client("version", self.name), "0")
            clients.append(client)

        in_time, late = clients
        issue_certificate(directories[0], end + ENDLESS_SECONDS)

        def has_expired() -> bool:
            self.assertEqual(in_time("version", self.name), "0")
            return late("version", self.name) != "0"

        wait_for("the expiry", has_expired)
        issue_certificate(directories[1], end + ENDLESS_SECONDS)
        self.assertEqual([client("version", self.name) for client in clients], ["0"] * 2)

    def test_unsupported_fields_are_refused_by_name(self) -> None:
        insecure = kubeconfig({"insecure-skip-tls-verify": True, "certificate-authority-data": None})
        self.assertIn("insecure-skip-tls-verify", self.client(KUBECONFIG=save(insecure)).connected)
        scheme = "ftp" if self.language == "rust" else "socks5"
        self.assertIn("proxy-url", self.client(KUBECONFIG=save(kubeconfig({"proxy-url": f"{scheme}://127.0.0.1:1080"}))).connected)


def selected() -> list[unittest.TestCase]:
    """The tests whose LANGUAGE.NAME matches the regular expression TRIREME_SCENARIOS."""
    classes: list[type[unittest.TestCase]] = [Commands]
    for language in [*packages.LANGUAGES, "lowest-python"]:
        classes.append(type(language, (Scenarios, Transactions, Mirrors), {"language": language}))
    pattern = os.environ.get("TRIREME_SCENARIOS", "")
    names = unittest.defaultTestLoader.getTestCaseNames
    tests = [each(name) for each in classes for name in names(each) if re.search(pattern, f"{each.__name__}.{name}")]
    assert tests, "TRIREME_SCENARIOS matches no test"
    return tests


def install() -> None:
    languages = {type(test).__name__ for test in selected()}
    # The scripted master needs Python's protos.
    packages.install(languages | {"python"})
    if "lowest-python" in languages:
        packages.check_python_builds()
        packages.install_lowest_python()


def test() -> None:
    run(os.environ["TRIREME_BIN"], "local", "--dir=cluster", "up", "--nodes=0")
    os.environ.update(KUBECONFIG="cluster/kubeconfig", ETCDCTL_CACERT="cluster/ca.crt")
    os.environ.update(ETCDCTL_CERT="cluster/admin.crt", ETCDCTL_KEY="cluster/admin.key", ETCDCTL_ENDPOINTS=",".join(members("etcdUrl")))
    Path("flat.json").write_text(run("kubectl", "config", "view", "--raw", "--flatten", "--minify", "--output=json"))
    assert unittest.TextTestRunner().run(unittest.TestSuite(selected())).wasSuccessful()
