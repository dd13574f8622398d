"""HTTPS connections to the cluster of a kubeconfig."""

import base64
import json
import ssl
import tempfile
import threading
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPResponse, HTTPSConnection
from typing import Any
from urllib.parse import urlparse

from .clusters import output_of

TIMEOUT_S = 90  # Longer than the servers' own limit of 60 s.


class Connections:
    """One connection for each thread, and one for each watch."""

    def __init__(self, kubeconfig: str, user_name: str) -> None:
        config = json.loads(output_of("kubectl", "--kubeconfig", kubeconfig, "config", "view", "--minify", "--flatten", "-o", "json"))
        cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
        self._address = urlparse(cluster["server"]).netloc
        self._local = threading.local()
        # Some objects record their author, who must be the same on both clusters.
        self._headers = {"User-Agent": user_name, "Impersonate-User": user_name, "Impersonate-Group": "system:masters"}
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.load_verify_locations(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
        if "token" in user:
            self._headers["Authorization"] = f"Bearer {user['token']}"
            return
        with tempfile.NamedTemporaryFile(buffering=0) as pair:
            for part in ("client-certificate-data", "client-key-data"):
                pair.write(base64.b64decode(user[part]) + b"\n")
            self._tls.load_cert_chain(pair.name)

    def send(self, method: str, url: str, body: str | None, headers: dict[str, str] | None = None) -> HTTPResponse:
        """A PATCH is a merge patch, unless `headers` has another type. The caller must read the whole response."""
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {**self._headers, "Content-Type": content_type, **(headers or {})}
        try:
            return self._send_once(method, url, body, headers)
        except (ConnectionError, ssl.SSLEOFError):  # The server closed an idle connection.
            return self._send_once(method, url, body, headers)

    def watch(self, url: str) -> Iterator[dict[str, Any]]:
        """Yields events until the server ends the watch."""
        with closing(HTTPSConnection(self._address, context=self._tls)) as connection:
            connection.request("GET", url, None, self._headers)
            yield from map(json.loads, connection.getresponse())

    def _send_once(self, method: str, url: str, body: str | None, headers: dict[str, str]) -> HTTPResponse:
        if not hasattr(self._local, "connection"):
            self._local.connection = HTTPSConnection(self._address, context=self._tls, timeout=TIMEOUT_S)
        connection: HTTPSConnection = self._local.connection
        try:
            connection.request(method, url, None if body is None else body.encode(), headers)
            return connection.getresponse()
        except Exception:
            connection.close()
            raise
