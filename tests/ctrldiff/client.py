"""A minimal Kubernetes client, and the kinds that the scenarios use."""

import json
from collections.abc import Iterator
from typing import Any

from kubediff.clusters import Stock, Trireme
from kubediff.connection import Connections

Json = dict[str, Any]

_KINDS_BY_VERSION = {
    "v1": "Pod Node Namespace ConfigMap Service ServiceAccount Endpoints Event PersistentVolume"
    " PersistentVolumeClaim ReplicationController ResourceQuota",
    "apps/v1": "Deployment ReplicaSet StatefulSet DaemonSet ControllerRevision",
    "autoscaling/v2": "HorizontalPodAutoscaler",
    "batch/v1": "Job CronJob",
    "certificates.k8s.io/v1": "CertificateSigningRequest",
    "discovery.k8s.io/v1": "EndpointSlice",
    "policy/v1": "PodDisruptionBudget",
    "resource.k8s.io/v1": "DeviceClass DeviceTaintRule ResourceSlice ResourceClaim ResourceClaimTemplate",
    "scheduling.k8s.io/v1": "PriorityClass",
    "storage.k8s.io/v1": "StorageClass CSIDriver VolumeAttachment",
}
VERSIONS = {kind: version for version, kinds in _KINDS_BY_VERSION.items() for kind in kinds.split()}
CLUSTER_SCOPED = {"Node", "Namespace", "PersistentVolume", "PriorityClass", "StorageClass"}
CLUSTER_SCOPED |= {"CertificateSigningRequest", "CSIDriver", "DeviceClass", "DeviceTaintRule", "ResourceSlice", "VolumeAttachment"}


def path(kind: str, namespace: str = "", name: str = "") -> str:
    """The URL path of a collection or an object. `name` may end in a subresource."""
    root = "/api/v1" if VERSIONS[kind] == "v1" else f"/apis/{VERSIONS[kind]}"
    scope = f"/namespaces/{namespace}" if namespace and kind not in CLUSTER_SCOPED else ""
    suffix = "es" if kind.endswith("ss") else "" if kind.endswith("s") else "s"
    return f"{root}{scope}/{kind.lower()}{suffix}/{name}".rstrip("/")


class Client:
    """Sends JSON requests to one cluster."""

    def __init__(self, cluster: Stock | Trireme) -> None:
        self.cluster = cluster
        self._connections = Connections(cluster.kubeconfig, "ctrldiff")

    def request(self, method: str, url: str, body: Json | None = None) -> tuple[int, Json]:
        """Returns the status code and the body. A PATCH is a merge patch."""
        response = self._connections.send(method, url, None if body is None else json.dumps(body))
        return response.status, json.load(response)

    def watch(self, url: str, version: str) -> Iterator[Json]:
        """Yields the events after a resource version, until the server ends the watch."""
        return self._connections.watch(f"{url}?watch=1&allowWatchBookmarks=true&timeoutSeconds=86400&resourceVersion={version}")
