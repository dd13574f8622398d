"""Scenarios of transactions, of "read, decide, write", and of leading. An object is a ConfigMap, and its value is `data.v`."""

import json
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from common import run, wait_for
from scenario import SHORT_SECONDS, Scenario, put
from scripted import ScriptedMaster

NOT_FOUND = 5
ALREADY_EXISTS = 6


def configmap(name: str) -> Any:
    return json.loads(run("kubectl", "get", "configmap", name, "--ignore-not-found", "--output=json") or "null")


def values(*accounts: str) -> list[str]:
    """Of keys and objects; empty for a missing one."""

    def value(name: str) -> str:
        if name.startswith("/"):
            return run("etcdctl", "get", name, "--print-value-only").strip()
        return str(found["data"]["v"]) if (found := configmap(name)) else ""

    return [value(name) for name in accounts]


class Transactions(Scenario):
    def test_a_transaction_writes_objects_and_keys(self) -> None:
        client = self.client()
        key = self.name
        a, b, c = self.objects(3)
        self.assertRegex(client("transact", "", f"create:{a}:1,put:{key}:2,create:{b}:3,create:{c}:4"), r"^\d+ 1,-,3,4$")
        self.assertEqual(values(a, key, b, c), ["1", "2", "3", "4"])
        self.assertRegex(client("transact", "", f"update:{a}:5,patch:{b}:6,delete:{c},del:{key}"), r"^\d+ 5,6,.,-$")
        self.assertEqual(values(a, b, c, key), ["5", "6", "", ""])

    def test_a_transaction_needs_each_of_its_conditions(self) -> None:
        client = self.client()
        key = self.name
        a, b = self.objects(2)
        client("transact", "", f"create:{a}:1,put:{key}:1")
        metadata = configmap(a)["metadata"]
        true = [f"value:{key}:1", f"absent:{b}", f"version:{a}:{metadata['resourceVersion']}", f"uid:{a}:{metadata['uid']}"]
        for false in (f"value:{key}:2", f"absent:{a}", f"version:{a}:1", f"uid:{a}:other", f"uid:{b}:{metadata['uid']}"):
            self.assertEqual(client("transact", ",".join([*true, false]), f"patch:{a}:2,put:{key}:2"), "false", false)
        self.assertEqual(values(a, key), ["1", "1"])
        self.assertRegex(client("transact", ",".join(true), f"patch:{a}:2,put:{key}:2"), r"^\d+ 2,-$")

    def test_a_refused_transaction_names_its_write(self) -> None:
        client = self.client()
        a, b = self.objects(2)
        client("transact", "", f"create:{a}:1")
        for command in ("transact", "dry-run"):
            self.assertEqual(client(command, "", f"put:{self.name}:1,create:{b}:1,create:{a}:2"), f"write-2:{ALREADY_EXISTS}")
            self.assertEqual(client(command, "", f"patch:{b}:1,put:{self.name}:1"), f"write-0:{NOT_FOUND}")
        self.assertRegex(client("dry-run", "", f"patch:{a}:2,create:{b}:3,put:{self.name}:4"), r"^\d+ 2,3,-$")
        self.assertEqual(values(a, b, self.name), ["1", "", ""])

    def test_a_deposed_holders_transaction_creates_and_deletes_nothing(self) -> None:
        holder = self.session()
        a, b = self.objects(2)
        holder("lock", self.name)
        self.assertRegex(holder("transact", "guard", f"create:{a}:1"), r"^\d+ 1$")
        run("etcdctl", "del", "--prefix", self.name)
        self.assertEqual([holder("transact", "guard", write) for write in (f"create:{b}:1", f"delete:{a}")], ["false"] * 2)
        self.assertEqual([holder("guarded-transfer", *accounts) for accounts in ((a, b), (b, a))], ["guard-failed"] * 2)
        self.assertEqual(values(a, b), ["1", ""])

    def test_a_transaction_is_repeated_at_a_second_master_and_applied_once(self) -> None:
        client, proxy = self.behind_proxy()
        (a,) = self.objects(1)
        proxy.silence()
        with self.within_a_failover():
            self.assertRegex(client("transact", f"absent:{a}", f"create:{a}:1,put:{self.name}:2"), r"^\d+ 1,-$")
        self.assertEqual((client("version", self.name), client.repetitions()), ("1", 1))

    def test_an_unanswered_transaction_is_unknown_only_if_it_writes(self) -> None:
        client, proxy = self.behind_proxy()
        proxy.responses.clear()
        self.assertEqual(client("transact", "", f"put:{self.name}:1", SHORT_SECONDS), "unknown")
        self.assertIn(client("dry-run", "", f"put:{self.name}:1", SHORT_SECONDS), ("gave-up", "not-sent"))

    def test_a_transfer_runs_again_after_a_conflict(self) -> None:
        client = self.session()
        key = f"{self.name}-account"
        a, b = self.objects(2)
        client("lock", self.name)
        client("transact", "", f"put:{key}:5")
        self.assertEqual([client("guarded-transfer", key, a), client("transfer", key, key), values(key, a)], ["1", "1", ["4", "1"]])
        self.assertEqual([client("disturbed-transfer", key, a), values(key, a)], ["2", ["9", "2"]])
        self.assertEqual([client("disturbed-transfer", a, b), values(a, b)], ["2", ["9", "1"]])

    def test_a_transfers_error_counts_only_if_its_reads_hold(self) -> None:
        client = self.client()
        key = self.name
        a, b = self.objects(2)
        client("transact", "", f"create:{a}:0")
        self.assertEqual([client("transfer", source, b) for source in (key, a)], ["empty"] * 2)
        self.assertEqual([client("disturbed-transfer", source, b) for source in (key, a)], ["2"] * 2)
        # The target's name is invalid.
        self.assertEqual(client("transfer", key, "no_name"), "write-1:3")
        self.assertEqual(values(key, a, b), ["9", "9", "2"])

    def test_competing_transfers_are_each_applied_once(self) -> None:
        (a,) = self.objects(1)
        self.client()("transact", "", f"put:{self.name}:40")
        clients = [self.client() for _ in range(4)]
        # They also compete to create the object.
        with ThreadPoolExecutor(len(clients)) as pool:
            runs = pool.map(lambda client: [client("transfer", self.name, a) for _ in range(11)], clients)
            answers = [answer for some in runs for answer in some]
        self.assertEqual([answer for answer in answers if not answer.isdigit()], ["empty"] * 4)
        self.assertEqual(values(self.name, a), ["0", "40"])

    def test_lead_cancels_its_work_and_campaigns_again(self) -> None:
        leader, proxy = self.behind_proxy()
        leader("lead", self.name, "a")
        tokens = [leader("next-report")]
        run("etcdctl", "del", "--prefix", self.name)
        self.assertEqual(leader("next-report"), "cancelled")
        tokens.append(leader("next-report"))

        # Its session ends, and its next campaigns find no master.
        rival = self.session()
        proxy.requests.clear()
        tokens.append(f"leads {rival('lock', self.name)}")
        self.assertEqual(leader("next-report"), "cancelled")
        proxy.requests.set()
        self.wait_for_candidates(2)
        self.assertEqual([leader("next-report", timeout=SHORT_SECONDS), rival("release")], ["gave-up", "ok"])
        tokens.append(leader("next-report"))
        numbers = [int(token.removeprefix("leads ")) for token in tokens]
        self.assertEqual((numbers, rival("leader", self.name)), (sorted(set(numbers)), "a"))

        self.assertEqual([leader("stop-leading"), leader("next-report")], ["ok", "cancelled"])
        self.wait_for_candidates(0)

    def test_lead_ends_with_work_that_ends_while_it_leads(self) -> None:
        client = self.client()
        for value, expected in (("done", "1"), ("fail", "empty"), ("depose", "2")):
            self.assertEqual([client("lead-once", self.name, value), client("leader", self.name)], [expected, "none"])

    def test_lead_and_mirrors_end_without_a_grant(self) -> None:
        client = self.client(KUBECONFIG=self.kubeconfig_without_rights())
        self.assertRegex(client("lead-once", self.name, "a"), "^error: .*write-keys")
        self.assertRegex(client("mirror", self.name), "^error: .*read-keys")
        self.assertRegex(client("mirror-objects"), "^error: .*forbidden")

    def test_a_put_with_a_ttl_is_applied_once_and_expires(self) -> None:
        client = self.client()
        revision = int(client("put-ttl", self.name, self.name))
        self.assertEqual(client("put-ttl", self.name, self.name), str(revision))
        wait_for("the expiry", lambda: client("version", self.name) == "0")
        self.assertEqual([client("put-ttl", self.name, self.name), client("version", self.name)], [str(revision), "0"])
        self.assertLess(revision, int(client("put-ttl", self.name)))

    def test_a_list_of_one_level_has_each_prefix_once(self) -> None:
        for key in ("a", "b", "b/1", "b/2/x", "c/"):
            put(f"{self.name}/{key}")
        self.assertEqual(self.client()("level", f"{self.name}/").replace(self.name, ""), "/a,/b /b/,/c/")

    def test_an_old_master_fails_transactions_and_lists_of_one_level(self) -> None:
        master = ScriptedMaster()
        self.addCleanup(master.close)
        client = self.client(TRIREME_MASTERS=master.address)
        client.send("level", "/p/")
        self.assertEqual(master.next_request().separator, b"/")
        master.send({"revision": 5, "entries": [{"key": b"/p/a"}, {"key": b"/p/b/1"}]}, "OK")
        self.assertEqual([client.receive(), client("transact", "", "put:/a:1")], ["unimplemented"] * 2)
