"""Three etcd members that move to Trireme and back under load, by the steps of docs/reference/etcd.md."""

import base64
import hashlib
import json
import os
import random
import subprocess
import time
import urllib.error
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from common import WAIT_SECONDS, Writer, add_to_path, request, run, start, tls, tools, wait_for

ADDRESSES = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
INITIAL_CLUSTER = ",".join(f"m{index}=https://{address}:2380" for index, address in enumerate(ADDRESSES))
# 100 MB, in transactions below etcd's limit of 1.5 MB.
BATCHES = 100
BATCH_KEYS = 100
VALUE_BYTES = 10_000
# For the way in. On a slow machine it may take as long as the way back, which is mostly the time of etcd's own tools.
PAUSE_SECONDS_MAX = 5.0
# A client port that no writer knows.
PRIVATE_PORT = 12379


def install() -> None:
    add_to_path(Path(os.environ.get("TRIREME_PEERS") or tools.peers(["etcd", "etcdctl", "etcdutl"])))


def put(key: str, value: bytes) -> dict[str, str]:
    return {"key": base64.b64encode(key.encode()).decode(), "value": base64.b64encode(value).decode()}


class Store:
    def __init__(self, flags: list[dict[str, str]], ca: str, identity: str = "") -> None:
        """Starts etcd with each member's flags, and fills it."""
        self.flags = [own | {"--name": f"m{index}", "--initial-cluster": INITIAL_CLUSTER} for index, own in enumerate(flags)]
        self.tls = tls(ca, identity)
        self.credentials = [f"--cacert={ca}", *([f"--cert={identity}.crt", f"--key={identity}.key"] if identity else [])]
        self.password = ""
        self.token = ""
        self.members: list[subprocess.Popen[bytes]] = []
        for address in ADDRESSES:
            run("ip", "address", "add", address, "dev", "lo")
        self.start("etcd")
        wait_for("etcd", lambda: self.etcdctl("put", "started", ""))
        for batch in range(BATCHES):
            puts = [{"request_put": put(f"/data/{batch}/{key}", random.randbytes(VALUE_BYTES))} for key in range(BATCH_KEYS)]
            request(f"https://{ADDRESSES[0]}:2379/v3/kv/txn", self.tls, {"success": puts})

    def etcdctl(self, *arguments: str, port: int = 2379) -> str:
        return run("etcdctl", f"--endpoints=https://{ADDRESSES[0]}:{port}", "--command-timeout=60s", *self.credentials, *arguments)

    def enable_authentication(self, password: str) -> None:
        self.etcdctl("user", "add", f"root:{password}")
        self.etcdctl("auth", "enable")
        self.credentials.append(f"--user=root:{password}")
        self.password = password

    def start(self, *program: str, is_private: bool = False) -> None:
        self.members = []
        for flags, address in zip(self.flags, ADDRESSES, strict=True):
            if is_private:
                flags = flags | {"--listen-client-urls": f"https://{address}:{PRIVATE_PORT}"}
            self.members.append(start(flags["--name"], *program, *map("=".join, flags.items())))

    def stop(self) -> None:
        # After SIGTERM, etcd waits for up to 7 s for its watchers and for a successor.
        for member in self.members:
            member.kill()
        for member in self.members:
            member.wait(WAIT_SECONDS)

    def move_in(self) -> None:
        self.stop()
        self.start(os.environ["TRIREME_BIN"], "etcd")

    def move_back(self) -> None:
        self.stop()
        self.start(os.environ["TRIREME_BIN"], "etcd", is_private=True)
        wait_for("the private port", lambda: request(f"https://{ADDRESSES[0]}:{PRIVATE_PORT}/version", self.tls))
        wait_for("a linearizable read", lambda: self.etcdctl("get", "started", port=PRIVATE_PORT))
        self.etcdctl("snapshot", "save", "snapshot.db", port=PRIVATE_PORT)
        self.stop()

        def restore(flags: dict[str, str]) -> None:
            Path(flags["--data-dir"]).rename(flags["--data-dir"] + ".old")
            kept = [f"{name}={flags[name]}" for name in ("--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls")]
            run("etcdutl", "snapshot", "restore", "snapshot.db", "--initial-cluster-token=back", *kept)
            # With kubeadm's InitialCorruptCheck, members that start together wait for each other until they time out.
            flags.pop("--feature-gates", None)

        with ThreadPoolExecutor() as pool:
            list(pool.map(restore, self.flags))
        self.start("etcd")

    def write(self, name: str) -> None:
        url = f"https://{random.choice(ADDRESSES)}:2379/v3"
        try:
            request(f"{url}/kv/put", self.tls, put(f"/load/{name}", b""), self.token, timeout=1)
        except urllib.error.HTTPError:
            if self.password:
                self.token = request(f"{url}/auth/authenticate", self.tls, {"name": "root", "password": self.password})["token"]
            raise

    def data_hash(self) -> str:
        """Covers keys, values and revisions."""
        entries = json.loads(self.etcdctl("get", "--prefix", "/data/", "--write-out=json"))["kvs"]
        assert len(entries) == BATCHES * BATCH_KEYS
        return hashlib.sha256(json.dumps(entries).encode()).hexdigest()

    def move_in_and_back(self, check: Callable[[float], None]) -> None:
        """After each move, `check` gets the time at which it began."""
        data = self.data_hash()
        writer = Writer(self.write)
        pauses = []
        for name, move in [("Trireme", self.move_in), ("etcd", self.move_back)]:
            writer.wait()
            begun = time.monotonic()
            move()
            acknowledged = writer.wait()
            pauses.append(writer.longest_pause(begun))
            print(f"moved to {name}: writes paused for {pauses[-1]:.1f} s")
            check(begun)
            stored = {key.removeprefix("/load/") for key in self.etcdctl("get", "--prefix", "/load/", "--keys-only").split()}
            assert acknowledged <= stored, f"lost writes: {acknowledged - stored}"
            assert self.data_hash() == data, "the data have changed"
        limit = max(PAUSE_SECONDS_MAX, pauses[1])
        assert pauses[0] <= limit, f"nothing was lost, but the move in paused writes for over {limit:.1f} s"
