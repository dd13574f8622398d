"""The HTTPS server behind aggregated APIs that the tool plays."""

import json
import ssl
import sys
import tempfile
import threading
from collections.abc import Callable, Iterable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from kubediff.clusters import self_signed

from .client import Client, Json, path

API_SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
VERSION = "v1beta1"
Answer = Callable[[list[str], str], tuple[int, Json]]
"""Gives the status and the body for the segments of a path, and the query."""


def start(client: Client, name: str, groups: Iterable[str], answer: Answer) -> None:
    """Serves on loopback, and registers the APIs behind a Service of this name."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            location, _, query = self.path.partition("?")
            code, found = answer(location.strip("/").split("/"), query)
            body = json.dumps(found).encode()
            self.send_response(code)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            """Keeps requests out of the report."""

    class Server(ThreadingHTTPServer):
        request_queue_size = 128  # kube-apiserver sends five probes at once for each API.

        def handle_error(self, request: Any, client_address: Any) -> None:
            if not isinstance(sys.exception(), OSError):  # Probes hang up early.
                super().handle_error(request, client_address)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.TemporaryDirectory() as work:
        tls.load_cert_chain(*self_signed(Path(work) / name))
    server = Server(("127.0.0.1", 0), Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    _create(client, path("Service", "kube-system"), name, {"type": "ExternalName", "externalName": "127.0.0.1"})
    service = {"namespace": "kube-system", "name": name, "port": server.server_port}
    spec = {"version": VERSION, "service": service, "insecureSkipTLSVerify": True, "groupPriorityMinimum": 100, "versionPriority": 100}
    for group in groups:
        _create(client, API_SERVICES, f"{VERSION}.{group}", {"group": group, **spec})


def _create(client: Client, url: str, name: str, spec: Json) -> None:
    code, answer = client.request("POST", url, {"metadata": {"name": name}, "spec": spec})
    if code != 201:
        raise OSError(f"cannot register {name}: {answer.get('message')}")
