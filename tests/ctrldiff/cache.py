"""A watch cache of one cluster, split by scenario."""

import threading
import time
from dataclasses import dataclass, field

from .client import VERSIONS, Client, Json, path


@dataclass
class Scope:
    """The objects of one scenario: those in its namespace, and cluster-scoped ones named NAMESPACE-…."""

    objects: dict[tuple[str, str], Json] = field(default_factory=dict)
    changed_at: float = 0.0


class Cache:
    """Watches all kinds, so that waiting for quiescence costs no requests."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.scopes: dict[str, Scope] = {}
        self._versions: dict[str, int] = {}
        for kind in VERSIONS:
            _, listed = client.request("GET", f"{path(kind)}?limit=1")
            self._versions[kind] = int(listed["metadata"]["resourceVersion"])
            threading.Thread(target=self._follow, args=(kind,), daemon=True).start()

    def has_seen(self, kind: str, version: int) -> bool:
        return self._versions[kind] >= version

    def _follow(self, kind: str) -> None:
        while True:
            for event in self.client.watch(path(kind), str(self._versions[kind])):
                if event.get("type", "ERROR") == "ERROR":
                    raise RuntimeError(f"the watch of {kind} failed: {event}")
                # Without bookmarks, the watch of a quiet kind could not resume after a compaction.
                if event["type"] != "BOOKMARK":
                    self._store(kind, event["object"], is_deleted=event["type"] == "DELETED")
                self._versions[kind] = int(event["object"]["metadata"]["resourceVersion"])

    def _store(self, kind: str, item: Json, *, is_deleted: bool) -> None:
        metadata = item["metadata"]
        metadata.pop("managedFields", None)
        subject = item["involvedObject"] if kind == "Event" else metadata
        if kind == "VolumeAttachment":  # Its own name is a hash.
            subject = {"name": item["spec"]["nodeName"]}
        if scope := self.scopes.get(subject.get("namespace") or subject.get("name", "").partition("-")[0]):
            before = scope.objects.get((kind, metadata["name"]), {})
            if is_deleted:
                scope.objects.pop((kind, metadata["name"]), None)
            else:
                scope.objects[kind, metadata["name"]] = item
            # Retries go on for ever: they report events, and an unschedulable pod's message counts everybody's nodes.
            if kind != "Event" and not (_is_unschedulable(before) and _is_unschedulable(item)):
                scope.changed_at = time.monotonic()


def _is_unschedulable(item: Json) -> bool:
    return any(one.get("reason") == "Unschedulable" for one in item.get("status", {}).get("conditions") or [])
