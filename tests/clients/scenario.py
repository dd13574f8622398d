"""What the scenarios share: the cluster in `cluster`, its kubeconfigs, and drivers that end with their test."""

import json
import time
import unittest
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from common import run, wait_for
from driver import Driver
from proxy import Proxy

# The default of `trireme local`. This network namespace has nothing else.
FRONT_DOOR_PORT = 6440
# For a call that is meant to time out.
SHORT_SECONDS = 1.0
# Longer than the harness waits for an answer: such a call must end for another reason.
ENDLESS_SECONDS = 3600
# The sign of life takes up to 2 s to move a client. Pings and a master's readiness take longer than this.
FAILOVER_SECONDS = 4.5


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


def port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


def followers() -> list[Any]:
    cluster = json.loads(run("kubectl", "get", "--raw", "/trireme/cluster"))
    return [member for member in cluster["members"] if not member["report"]["leads"]]


@contextmanager
def cut_from_peers(member: Any) -> Iterator[None]:
    rule = f"tcp dport {port_of(member['peerAddress'])} drop"
    run("nft", f"table inet cut {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}")
    try:
        yield
    finally:
        run("nft", "delete table inet cut")
        wait_for("all masters", lambda: run("etcdctl", "endpoint", "health") is not None)


def put(key: str) -> str:
    """Returns the revision."""
    return str(json.loads(run("etcdctl", "put", key, "value", "--write-out=json"))["header"]["revision"])


class Scenario(unittest.TestCase):
    """Its subclasses run once for each language."""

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

    def objects(self, count: int) -> list[str]:
        """Names for objects of this test."""
        return [f"o{self.name[1:]}-{number}" for number in range(count)]

    def kubeconfig_without_rights(self) -> str:
        document = kubeconfig({})
        document["users"][0]["user"] = {"token": run("kubectl", "create", "token", "default").strip()}
        return save(document)

    def wait_for_candidates(self, count: int) -> None:
        wait_for(f"{count} candidates", lambda: len(run("etcdctl", "get", "--prefix", "--keys-only", f"{self.name}/").split()) == count)

    @contextmanager
    def within_a_failover(self) -> Iterator[None]:
        begun = time.monotonic()
        yield
        self.assertLess(time.monotonic() - begun, FAILOVER_SECONDS)
