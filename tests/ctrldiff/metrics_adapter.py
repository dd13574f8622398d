"""The resource and external metrics APIs of one cluster. A scenario sets their values in its ConfigMap `load`."""

from . import aggregated_server, kubelet
from .cache import Cache, Scope
from .client import Json

_RESOURCES = {"metrics.k8s.io": ("pods", "PodMetrics"), "external.metrics.k8s.io": ("queue", "ExternalMetricValueList")}


def start(cache: Cache) -> None:
    """Serves on loopback, and registers the APIs."""

    def answer(parts: list[str], _query: str) -> tuple[int, Json]:
        found = _answer(cache, parts)
        return 200 if found else 404, found

    aggregated_server.start(cache.client, "adapter", _RESOURCES, answer)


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
