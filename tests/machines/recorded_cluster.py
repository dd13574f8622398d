"""The cluster in which a release records its fixtures, and in which this build opens them.

Addresses and the node's paths are those of namespaces, so they are the same in every run.
"""

import contextlib
import json
import os
import signal
import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from client import Client
from cluster import BINARY, LAN, Cluster, wait_for
from packages import run

FIXTURES = Path(__file__).with_name("fixtures")
# Certificates, leases and the history in fixtures last so long, so that no test depends on the date.
CENTURY_DAYS = 36500
CORE = "/api/v1/namespaces/default"
# What the release answered, and the credentials that it issued.
EXPECTED = "expected.json"
BACKUPS = "lan/var/lib/backups"
PASSPHRASE = "open sesame"
ETCD_BASE_PORT = 2400
ETCD_PASSWORD = "secret"
# `trireme etcd` and etcd take the same command line.
ETCD_FLAGS = ["--name=m1", "--bcrypt-cost=4", "--initial-cluster=m1=http://127.0.0.1:2380",
              "--listen-client-urls=http://127.0.0.1:2379", "--advertise-client-urls=http://127.0.0.1:2379",
              "--listen-peer-urls=http://127.0.0.1:2380", "--initial-advertise-peer-urls=http://127.0.0.1:2380"]


def extend_certificates(folder: Path, authority: Path) -> None:
    """Signs each certificate below a folder again for a century, with its key, subject, serial number and extensions."""
    ca, key, days = authority / "ca.crt", authority / "ca.key", f"-days={CENTURY_DAYS}"
    if authority.is_relative_to(folder):
        ca.write_text(run("openssl", "x509", "-in", ca, "-signkey", key, days))
    for path in folder.rglob("*.crt"):
        if path.name == "ca.crt":
            path.write_text(ca.read_text())
            continue
        serial = run("openssl", "x509", "-in", path, "-noout", "-serial").strip().removeprefix("serial=")
        request = run("openssl", "x509", "-in", path, "-x509toreq", "-key", path.with_suffix(".key"), "-copy_extensions=copy")
        signer = ["-CA", ca, "-CAkey", key, f"-set_serial=0x{serial}"]
        path.write_text(run("openssl", "x509", "-req", "-copy_extensions=copy", *signer, days, input=request))


class RecordedCluster(Cluster):
    """Masters on `lan`, and on request the node n1. With an archive, they start on its files."""

    def __init__(self, folder: Path, archive: Path | None, held_back: Sequence[str]) -> None:
        super().__init__(folder)
        self.archive = archive
        self.held_back = {"n2", *held_back}

    @classmethod
    @contextlib.contextmanager
    def running(cls, masters: int, archive: Path | None = None, held_back: Sequence[str] = ("n1",)) -> Iterator["RecordedCluster"]:
        """Starts all processes but those that are held back."""
        with tempfile.TemporaryDirectory(prefix="machines-") as folder:
            cluster = cls(Path(folder) / "cluster", archive, held_back)
            try:
                cluster.up(BINARY, masters, [f"--history-keep={CENTURY_DAYS}d"])
                yield cluster
            except Exception as error:
                for log in sorted(cluster.folder.glob("processes/[mne]*.log")):
                    error.add_note(f"--- {log.stem}\n{log.read_text()[-3000:]}")
                raise
            finally:
                cluster.down()

    def issue_certificates(self, binary: Path, numbers: range) -> None:
        if self.archive:
            run("tar", "--extract", "--file", self.archive, "--directory", self.folder)
            return
        super().issue_certificates(binary, numbers)
        extend_certificates(self.folder, self.folder / "authority")
        # The kubeconfig embeds the certificates from before.
        (self.folder / "admin/kubeconfig").unlink()

    def define(self, name: str, machine: str, *command: str | Path) -> None:
        if name in ("m1", "m2", "m3"):
            command += (f"--etcd-listen=https://{LAN}:{ETCD_BASE_PORT + int(name[1])}", "--backup-to=/var/lib/backups")
        super().define(name, machine, *command)

    def start(self, name: str) -> None:
        if name not in self.held_back:
            super().start(name)

    def start_held_back(self, name: str) -> None:
        self.held_back.remove(name)
        self.start(name)

    def client(self, master: int = 1) -> Client:
        return Client(self, server=(LAN, 6442 + master))

    def call(self, method: str, path: str, body: object = None, master: int = 1) -> Any:
        media = "application/merge-patch+json" if method == "PATCH" else "application/json"
        status, text = self.client(master).request(method, path, None if body is None else json.dumps(body), media)
        if status // 100 != 2:
            raise RuntimeError(f"{method} {path}: {status} {text}")
        return json.loads(text)

    def serves(self, path: str, master: int = 1) -> bool:
        return bool(self.client(master).request("GET", path)[0] == 200)

    def stop(self, name: str) -> None:
        os.kill(self.pid(name), signal.SIGTERM)
        wait_for(f"{name} to stop", lambda: not self.pid(name))

    def wait_until_ready(self, *masters: int) -> None:
        for master in masters:
            wait_for(f"m{master} to be ready", partial(self.serves, "/readyz", master))

    def trireme(self, arguments: str) -> str:
        """Runs a command as the administrator, against m1."""
        return self.in_folder(f"{BINARY} {arguments} --server={LAN}:6443 --ca=admin/ca.crt --identity=admin/admin")

    def etcdctl(self, arguments: str, master: int = 1) -> str:
        tls = "--cacert=admin/ca.crt --cert=admin/admin.crt --key=admin/admin.key"
        endpoint = f"--endpoints=https://{LAN}:{ETCD_BASE_PORT + master}"
        return self.in_folder(f"etcdctl --command-timeout=60s --dial-timeout=60s {endpoint} {tls} {arguments}")

    def status_for(self, credentials: str, master: int = 1) -> int:
        """The status of a request with these options of curl."""
        url = f"https://{LAN}:{6442 + master}{CORE}/configmaps"
        return int(self.in_folder(f"curl -sS -o /dev/null -w '%{{http_code}}' --cacert admin/ca.crt {credentials} {url}"))

    def in_folder(self, script: str) -> str:
        return str(self.shell("lan", f"cd {self.folder}; {script}"))

    def start_etcd(self, *program: str | Path) -> None:
        """Starts a cluster of one member, on the directory `etcd`."""
        self.define("etcd", "lan", *program, f"--data-dir={self.folder}/etcd", *ETCD_FLAGS)
        wait_for("etcd", lambda: "true" in self.in_folder("curl -s 127.0.0.1:2379/health || true"))

    def start_csi_driver(self) -> None:
        """Starts `csi.test` on n1, with the volume `remote`."""
        self.shell("n1", "mkdir -p /run/csi/remote /var/lib/kubelet/plugins_registry")
        stage_and_unstage = "1"
        self.define("csi", "n1", "/usr/bin/python3", Path(__file__).with_name("csi_driver.py"), "n1", stage_and_unstage)

    def pod_is_ready(self, name: str) -> bool:
        conditions = self.client().get(f"pods/{name}", "status.conditions") or []
        return any((it["type"], it["status"]) == ("Ready", "True") for it in conditions)

    def pod_log(self, name: str) -> str:
        return str(self.client().request("GET", f"{CORE}/pods/{name}/log")[1])

    def objects(self, master: int = 1) -> dict[str, Any]:
        """All objects that discovery leads to, by path. Events are left out: they expire."""
        groups = self.call("GET", "/apis", master=master)["groups"]
        found = {}
        for root in ["/api/v1", *(f"/apis/{group['preferredVersion']['groupVersion']}" for group in groups)]:
            for resource in self.call("GET", root, master=master)["resources"]:
                if "watch" not in resource["verbs"] or resource["name"] == "events":
                    continue
                for item in self.call("GET", f"{root}/{resource['name']}", master=master)["items"]:
                    metadata = item["metadata"]
                    scope = f"/namespaces/{metadata['namespace']}" if "namespace" in metadata else ""
                    found[f"{root}{scope}/{resource['name']}/{metadata['name']}"] = item
        return found

    def expected(self) -> Any:
        return json.loads((self.folder / EXPECTED).read_text())
