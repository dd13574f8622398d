"""The resource and external metrics APIs of one cluster. A scenario sets their values in its ConfigMap `load`."""

import json
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from kubediff.clusters import self_signed

from . import kubelet
from .cache import Cache, Scope
from .client import Json, path

_RESOURCES = {"metrics.k8s.io": ("pods", "PodMetrics"), "external.metrics.k8s.io": ("queue", "ExternalMetricValueList")}


def start(cache: Cache, work: Path) -> None:
    """Serves on loopback, and registers the APIs."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            found = _answer(cache, self.path.partition("?")[0].strip("/").split("/"))
            body = json.dumps(found).encode()
            self.send_response(200 if found else 404)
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
    tls.load_cert_chain(*self_signed(work / "adapter"))
    server = Server(("127.0.0.1", 0), Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    _create(cache, path("Service", "kube-system"), "adapter", {"type": "ExternalName", "externalName": "127.0.0.1"})
    service = {"namespace": "kube-system", "name": "adapter", "port": server.server_port}
    spec = {"version": "v1beta1", "service": service, "insecureSkipTLSVerify": True, "groupPriorityMinimum": 100, "versionPriority": 100}
    for group in _RESOURCES:
        _create(cache, "/apis/apiregistration.k8s.io/v1/apiservices", f"v1beta1.{group}", {"group": group, **spec})


def _create(cache: Cache, url: str, name: str, spec: Json) -> None:
    code, answer = cache.client.request("POST", url, {"metadata": {"name": name}, "spec": spec})
    if code != 201:
        raise OSError(f"cannot register the metrics adapter: {answer.get('message')}")


def _answer(cache: Cache, parts: list[str]) -> Json:
    match parts:
        case ["apis", group, version]:
            name, kind = _RESOURCES[group]
            resource = {"name": name, "singularName": "", "kind": kind, "namespaced": True, "verbs": ["get"]}
            return {"apiVersion": "v1", "kind": "APIResourceList", "groupVersion": f"{group}/{version}", "resources": [resource]}
        case ["apis", group, version, "namespaces", namespace, name]:
            objects = dict(cache.scopes.get(namespace, Scope()).objects)
            load = objects.get(("ConfigMap", "load"), {}).get("data", {}).get("millis")
            pods = [item for item in objects.values() if item["kind"] == "Pod" and kubelet.is_running(item)]
            if name == "pods":
                kind, items = "PodMetricsList", [_usage(pod, int(load) // len(pods)) for pod in pods if load]
            else:
                value = {"metricName": name, "timestamp": kubelet.timestamp(), "value": f"{load}m"}
                kind, items = "ExternalMetricValueList", [value] if load else []
            return {"apiVersion": f"{group}/{version}", "kind": kind, "metadata": {}, "items": items}
    return {}


def _usage(pod: Json, millicores: int) -> Json:
    containers = [{"name": "main", "usage": {"cpu": f"{millicores}m"}}]
    return {"metadata": {"name": pod["metadata"]["name"]}, "timestamp": kubelet.timestamp(), "window": "0s", "containers": containers}
