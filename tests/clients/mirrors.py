"""Scenarios of mirrors. Each runs for a prefix and for a collection of ConfigMaps."""

import json
import os
import shutil
import signal
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from common import run
from driver import Driver
from proxy import Proxy
from scenario import FRONT_DOOR_PORT, SHORT_SECONDS, Scenario, kubeconfig, members, put, save
from scripted import ScriptedMaster

# Clear of the ports of the scenarios' own cluster.
RESTORED_BASE_PORT = 7000
CREDENTIALS = ("ca.crt", "admin.crt", "admin.key")


class Mirrored:
    """A driver's mirror of the items a, b and c, which are keys or ConfigMaps. Its answers have only those letters."""

    def __init__(self, driver: Driver, name: str, kind: str) -> None:
        self.driver = driver
        self._has_keys = kind == "keys"
        self._label = f"o{name[1:]}"
        self.prefix = f"{name}/" if self._has_keys else f"{self._label}-"

    def start(self) -> str:
        return self.driver("mirror", self.prefix) if self._has_keys else self.driver("mirror-objects", self._label)

    def write(self, **values: object) -> str:
        """Writes the items one by one; None deletes. Returns a later revision, of a write that the mirror does not match."""
        for letter, value in values.items():
            name = self.prefix + letter
            if self._has_keys:
                run("etcdctl", *(("del", name) if value is None else ("put", name, str(value))))
            elif value is None:
                run("kubectl", "delete", "configmap", name)
            else:
                metadata = {"name": name, "labels": {self._label: ""}}
                manifest = save({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"v": str(value)}})
                run("kubectl", "apply", "--server-side", "--validate=false", "--filename", manifest)
        return put("/elsewhere")

    def view(self, revision: object = 0) -> tuple[int, str]:
        reached, _, content = self._shorten(self.driver("view", revision)).partition(" ")
        return int(reached), content

    def changes(self) -> str:
        return self._shorten(self.driver("changes"))

    def _shorten(self, answer: str) -> str:
        return answer.replace("default/", "").replace(self.prefix, "")


def compact() -> None:
    run("etcdctl", "compact", put("/elsewhere"))


@contextmanager
def restored(backup: str) -> Iterator[str]:
    """Runs a second cluster of one master from a backup, and yields its directory."""
    trireme = os.environ["TRIREME_BIN"]
    directory = f"{tempfile.mkdtemp(dir='.')}/cluster"
    options = [f"--dir={directory}", "--masters=1", f"--base-port={RESTORED_BASE_PORT}", "--recovery-key=cluster/pki/secrets.key"]
    run(trireme, "snapshot", "restore", backup, *options)
    try:
        run(trireme, "local", f"--dir={directory}", "up", "--nodes=0")
        yield directory
    finally:
        run(trireme, "local", f"--dir={directory}", "down")


def message(kind: str, progress: int, revision: int = 0, initial: bool = False, **values: object) -> Any:
    """A message of the scripted master, whose events have this revision. None deletes."""
    events: list[object] = []
    for name, value in values.items():
        if kind == "keys":
            entry = {"key": name.encode(), "value": str(value).encode(), "mod_revision": revision}
            events.append({"kind": "DELETE" if value is None else "PUT", "entry": entry})
        else:
            body = json.dumps({"metadata": {"name": name, "resourceVersion": str(revision)}, "data": {"v": str(value)}}).encode()
            events.append({"type": "DELETED" if value is None else "ADDED", "object": {"json": body, "resource_version": str(revision)}})
    return {"events": events, "progress": progress} | ({"initial": initial} if kind == "keys" else {})


class Mirrors(Scenario):
    def for_both_kinds(self, driver: Driver | None = None) -> list[Mirrored]:
        return [Mirrored(driver or self.client(), self.name, kind) for kind in ("keys", "objects")]

    def scripted_mirrors(self) -> Iterator[tuple[str, ScriptedMaster, Driver]]:
        """Each driver has asked for the content, and not yet answered."""
        for kind, command in (("keys", "mirror"), ("objects", "mirror-objects")):
            master = ScriptedMaster()
            self.addCleanup(master.close)
            driver = self.client(TRIREME_MASTERS=master.address)
            driver.send(command)
            self.assertFalse(master.next_request().HasField("after"))
            yield kind, master, driver

    def test_a_mirror_begins_with_the_content_and_reports_changes(self) -> None:
        for mirror in self.for_both_kinds():
            mirror.write(a=1, b=2)
            self.assertEqual([mirror.start(), mirror.view()[1], mirror.changes()], ["ok", "a=1,b=2", "a:->1,b:->2"])
            mirror.write(a=3)
            self.assertEqual(mirror.changes(), "a:1>3")

            # A slow reader gets the difference.
            mirror.write(a=4, b=None, c=5)
            self.assertEqual(mirror.view(mirror.write(a=6, c=None))[1], "a=6")
            self.assertEqual(mirror.changes(), "a:3>6,b:2>-")

    def test_a_mirror_reaches_a_revision_that_it_does_not_match(self) -> None:
        for mirror in self.for_both_kinds():
            self.assertEqual([mirror.start(), mirror.changes()], ["ok", ""])
            # Unasked, progress would take 5 s each time.
            with self.within_a_failover():
                for _ in range(3):
                    revision = int(put("/elsewhere"))
                    self.assertGreaterEqual(mirror.view(revision)[0], revision)

            # A wait for the far future is in the way of no other.
            self.assertEqual(mirror.driver("view", 1 << 50, timeout=SHORT_SECONDS), "gave-up")
            revision = int(put("/elsewhere"))
            with self.within_a_failover():
                self.assertGreaterEqual(mirror.view(revision)[0], revision)

    def test_a_mirror_has_whole_transactions_while_masters_die(self) -> None:
        mirrors = self.for_both_kinds()
        is_done = threading.Event()

        def transfer(mirror: Mirrored, driver: Driver) -> int:
            count = 0
            while not is_done.is_set():
                self.assertRegex(driver("transfer", f"{mirror.prefix}a", f"{mirror.prefix}b"), r"^\d+$")
                count += 1
            return count

        def check_updates() -> None:
            for mirror in mirrors * 20:
                changes = [change.partition(":")[2].split(">") for change in mirror.changes().split(",")]
                self.assertEqual(sum(int(new) - int(old) for old, new in changes), 0, changes)

        for mirror in mirrors:
            mirror.write(a=1_000_000, b=0)
            self.assertEqual([mirror.start(), mirror.changes()], ["ok", "a:->1000000,b:->0"])
        with ThreadPoolExecutor(len(mirrors)) as pool:
            counts = [pool.submit(transfer, mirror, self.client()) for mirror in mirrors]
            try:
                for name in members("name"):
                    check_updates()
                    os.kill(int(Path("cluster", name, "pid").read_text()), signal.SIGKILL)
                    try:
                        check_updates()
                    finally:
                        run(os.environ["TRIREME_BIN"], "local", "--dir=cluster", "up", "--nodes=0")
            finally:
                is_done.set()
        for mirror, count in zip(mirrors, counts, strict=True):
            self.assertEqual(mirror.view(put("/elsewhere"))[1], f"a={1_000_000 - count.result()},b={count.result()}")

    def test_a_mirror_reports_what_changed_during_a_failover_or_a_compaction(self) -> None:
        driver, proxy = self.behind_proxy()
        for mirror in self.for_both_kinds(driver):
            mirror.write(a=1, b=2, c=3)
            self.assertEqual([mirror.start(), mirror.changes()], ["ok", "a:->1,b:->2,c:->3"])
            proxy.silence()
            self.assertEqual([mirror.view(mirror.write(a=4))[1], mirror.changes()], ["a=4,b=2,c=3", "a:1>4"])

            proxy.responses.clear()
            proxy.requests.clear()
            proxy.silence()
            revision = mirror.write(a=5, b=None, d=6)
            compact()
            proxy.requests.set()
            proxy.responses.set()
            self.assertEqual([mirror.view(revision)[1], mirror.changes()], ["a=5,c=3,d=6", "a:4>5,b:2>-,d:->6"])

    def test_a_mirror_reports_what_a_restore_has_undone(self) -> None:
        directory = tempfile.mkdtemp(dir=".")
        for name in CREDENTIALS:
            shutil.copy(f"cluster/{name}", directory)
        proxy = Proxy(FRONT_DOOR_PORT)
        files = kubeconfig({"certificate-authority-data": None, "certificate-authority": "ca.crt", "proxy-url": proxy.url})
        files["users"][0]["user"] = {"client-certificate": "admin.crt", "client-key": "admin.key"}
        mirrors = [Mirrored(self.client(KUBECONFIG=save(files, directory=directory)), self.name, kind) for kind in ("keys", "objects")]
        for mirror in mirrors:
            mirror.write(a=1, b=2, c=3)
        run(os.environ["TRIREME_BIN"], "snapshot", "save", f"{directory}/backup")
        for mirror in mirrors:
            mirror.write(a=4, b=None, d=5)
            self.assertEqual([mirror.start(), mirror.changes()], ["ok", "a:->4,c:->3,d:->5"])

        with restored(f"{directory}/backup") as cluster:
            # The restored cluster has its own CA, which the libraries read for their next connection.
            proxy.requests.clear()
            for name in CREDENTIALS:
                shutil.copy(f"{cluster}/{name}", directory)
            proxy.master_port = RESTORED_BASE_PORT
            proxy.silence()
            proxy.requests.set()
            # A restore gives c a new revision.
            for mirror in mirrors:
                self.assertEqual([mirror.changes(), mirror.view()[1]], ["a:4>1,b:->2,c:3>3,d:5>-", "a=1,b=2,c=3"])

    def test_a_mirror_drops_the_part_that_a_broken_stream_has_sent(self) -> None:
        for kind, master, driver in self.scripted_mirrors():
            master.send(message(kind, 0, 4, initial=True, gone=1), "UNAVAILABLE")
            self.assertFalse(master.next_request().HasField("after"))
            master.send(message(kind, 0, 3, initial=True, a=1), message(kind, 5, 2, initial=True, b=1))
            self.assertEqual([driver.receive(), driver("changes")], ["ok", "a:->1,b:->1"])

            master.send(message(kind, 5 if kind == "keys" else 0, 6, a=0), "UNAVAILABLE")
            self.assertEqual((master.next_request().after, driver("view", 0)), (5, "5 a=1,b=1"))
            master.send(message(kind, 5 if kind == "keys" else 0, 6, a=0), message(kind, 7, 7, b=2))
            self.assertEqual([driver("changes"), driver("view", 0)], ["a:1>0,b:1>2", "7 a=0,b=2"])

    def test_a_mirror_never_goes_back_to_an_older_state(self) -> None:
        for kind, master, driver in self.scripted_mirrors():
            master.send(message(kind, 9, 8, initial=True, a=2), "OUT_OF_RANGE")
            self.assertEqual([driver.receive(), driver("changes"), master.next_request().HasField("after")], ["ok", "a:->2", False])
            master.send(message(kind, 5, 4, initial=True, a=1, b=1))
            self.assertEqual([master.next_request().HasField("after"), driver("view", 0)], [False, "9 a=2"])
            master.send(message(kind, 12, 11, initial=True, a=3))
            self.assertEqual([driver("changes"), driver("view", 0)], ["a:2>3", "12 a=3"])

    def test_a_mirror_takes_the_older_state_of_another_lineage(self) -> None:
        for kind, master, driver in self.scripted_mirrors():
            master.send(message(kind, 9, 8, initial=True, a=2) | {"lineage": 1}, "UNAVAILABLE")
            self.assertEqual([driver.receive(), driver("changes"), master.next_request().lineage], ["ok", "a:->2", 1])
            master.send("OUT_OF_RANGE")
            self.assertEqual(master.next_request().lineage, 0)
            master.send(message(kind, 8, 8, initial=True, a=3) | {"lineage": 2}, "UNAVAILABLE")
            self.assertEqual([driver("changes"), driver("view", 0)], ["a:2>3", "8 a=3"])
            request = master.next_request()
            self.assertEqual((request.after, request.lineage), (8, 2))

    def test_a_mirror_that_has_begun_outlasts_failed_webhooks_and_old_masters(self) -> None:
        for kind, master, driver in self.scripted_mirrors():
            master.send(message(kind, 5, 4, initial=True, a=1), "INTERNAL InternalError")
            self.assertEqual([driver.receive(), driver("changes")], ["ok", "a:->1"])
            self.assertEqual(master.next_request().after, 5)
            old_answer = message(kind, 5) if kind == "keys" else "UNIMPLEMENTED"
            for step in ("OUT_OF_RANGE", *[old_answer] * 4):
                master.send(step)
                self.assertFalse(master.next_request().HasField("after"))
            master.send(message(kind, 6, 6, initial=True, a=2))
            self.assertEqual(driver("changes"), "a:1>2")

    def test_a_mirror_leaves_an_old_master_or_fails_clearly(self) -> None:
        for is_upgraded in (True, False):
            for kind, master, driver in self.scripted_mirrors():
                # A master of 0.6.0 takes the request for a watch from now on.
                old_answer = message(kind, 5) if kind == "keys" else "UNIMPLEMENTED"
                for _ in range(2):
                    master.send(old_answer)
                    self.assertFalse(master.next_request().HasField("after"))
                master.send(message(kind, 6, 6, initial=True, a=1) if is_upgraded else old_answer)
                self.assertEqual(driver.receive(), "ok" if is_upgraded else "unimplemented", kind)
                if is_upgraded:
                    self.assertEqual(driver("view", 0), "6 a=1")
