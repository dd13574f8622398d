"""A user's program: it has only the kubeconfig, writes all the time, and remembers what was acknowledged."""

import base64
import itertools
import json
import ssl
import threading
import urllib.request
from pathlib import Path
from typing import Any

from commands import FAILURES, POLL_SECONDS, wait_for

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
# A request to a master that is paused or disconnected meanwhile gets no answer.
REQUEST_SECONDS = 10


class Client:
    def __init__(self, kubeconfig: Path) -> None:
        config = json.loads(kubeconfig.read_text())
        cluster = config["clusters"][0]["cluster"]
        user = config["users"][0]["user"]
        self.server = cluster["server"]
        self.tls = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        identity = kubeconfig.with_suffix(".pem")
        identity.write_bytes(base64.b64decode(user["client-certificate-data"]) + base64.b64decode(user["client-key-data"]))
        self.tls.load_cert_chain(identity)

        self.acknowledged: set[str] = set()
        self.failures: list[Exception] = []
        # Whoever holds it knows that no write is in flight.
        self.writing = threading.Lock()
        self.closed = threading.Event()
        self._numbers = itertools.count()
        threading.Thread(target=self._keep_writing, daemon=True).start()

    def request(self, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.server + path, data, {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, context=self.tls, timeout=REQUEST_SECONDS) as response:
            return json.load(response)

    def _write(self) -> None:
        name = f"write-{next(self._numbers)}"
        self.request(CONFIG_MAPS, {"metadata": {"name": name}})
        self.acknowledged.add(name)

    def _keep_writing(self) -> None:
        while not self.closed.wait(POLL_SECONDS):
            with self.writing:
                try:
                    self._write()
                except FAILURES as error:
                    self.failures.append(error)

    def check(self) -> None:
        """Waits until a write and a read succeed. That read must have every acknowledged write."""

        def attempt() -> bool:
            self._write()
            expected = set(self.acknowledged)
            lost = expected - {item["metadata"]["name"] for item in self.request(CONFIG_MAPS)["items"]}
            assert not lost, f"acknowledged writes are lost: {sorted(lost)}"
            return True

        wait_for("the kubeconfig to work", attempt)
