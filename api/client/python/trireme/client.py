"""Keys, leases and Kubernetes objects. `call` reaches every other option with the messages of trireme.v1."""
# mypy: disable-error-code="import-not-found"

import json
from collections.abc import Iterator
from typing import Any

from .connection import Connection
from .v1 import objects_pb2 as objects
from .v1 import store_pb2 as store


def encoded(text: str | bytes) -> bytes:
    return text.encode() if isinstance(text, str) else text


def ref(api_version: str, resource: str, namespace: str = "", name: str = "", subresource: str = "") -> objects.ObjectRef:
    """An object, or without a name a collection: ref("apps/v1", "deployments", "default", "web")."""
    return objects.ObjectRef(api_version=api_version, resource=resource, namespace=namespace, name=name, subresource=subresource)


class Client(Connection):
    """Client() connects as Config.from_environment says. Objects are dictionaries."""

    def get(self, key: str | bytes) -> "store.Entry | None":
        response = self.call("Store/Get", store.GetRequest(key=encoded(key)))
        return response.entry if response.HasField("entry") else None

    def get_prefix(self, prefix: str | bytes) -> tuple[list[store.Entry], int]:
        """The entries with a prefix, and their revision."""
        pages = self.call("Store/List", store.ListRequest(keys={"start": encoded(prefix), "prefix": True}))
        return [entry for page in pages for entry in page.entries], pages[0].revision

    def txn(self, request_id: str | None = None, **fields: Any) -> store.TxnResponse:
        """A transaction with the fields of TxnRequest."""
        return self.call("Store/Txn", store.TxnRequest(**fields), request_id)

    def put(self, key: str | bytes, value: str | bytes, lease: int = 0, mod_revision: int | None = None) -> int | None:
        """Returns the revision, or None if the key does not have `mod_revision`. A missing key has 0."""
        compares = [] if mod_revision is None else [{"keys": {"start": encoded(key)}, "mod_revision": mod_revision}]
        response = self.txn(compares=compares, then=[{"put": {"key": encoded(key), "value": encoded(value), "lease": lease}}])
        return int(response.revision) if response.succeeded else None

    def delete(self, key: str | bytes) -> bool:
        """Returns whether the key existed."""
        keys = {"start": encoded(key)}
        return bool(self.txn(compares=[{"keys": keys, "relation": "GREATER", "version": 0}], then=[{"delete": {"keys": keys}}]).succeeded)

    def watch(self, prefix: str | bytes, after: int | None = None) -> Iterator[store.Event]:
        """Each change after a revision, or after this call, once. OUT_OF_RANGE if that is compacted."""
        if after is None:
            after = self.call("Store/Get", store.GetRequest(key=b"\0")).revision
        request = store.WatchRequest(keys={"start": encoded(prefix), "prefix": True}, after=after)

        def read(messages: Iterator[store.WatchResponse]) -> Iterator[store.Event]:
            # A revision is held back until it is whole: a new stream would repeat it from its beginning.
            held = []
            for message in messages:
                held.extend(message.events)
                request.after = max(request.after, message.progress)
                yield from (event for event in held if event.entry.mod_revision <= request.after)
                held = [event for event in held if event.entry.mod_revision > request.after]

        return self._resume("Store/Watch", request, read)

    def grant_lease(self, ttl_seconds: int) -> store.Lease:
        return self.call("Store/GrantLease", store.GrantLeaseRequest(ttl_seconds=ttl_seconds))

    def renew_lease(self, lease: int) -> store.Lease:
        return self.call("Store/RenewLease", store.LeaseRef(id=lease))

    def revoke_lease(self, lease: int) -> store.RevokeLeaseResponse:
        return self.call("Store/RevokeLease", store.LeaseRef(id=lease))

    def discover(self) -> list[objects.Resource]:
        return list(self.call("Objects/Discover", objects.DiscoverRequest()).resources)

    def get_object(self, target: objects.ObjectRef, **fields: Any) -> Any:
        """Here and below, `fields` are further fields of the call's request."""
        return self._object("Get", objects.GetObjectRequest(target=target, **fields))

    def list_objects(self, target: objects.ObjectRef, **fields: Any) -> tuple[list[Any], str]:
        """The objects of all pages, and their resource version."""
        request = objects.ListObjectsRequest(target=target, **fields)
        found: list[Any] = []
        while True:
            page = self.call("Objects/List", request)
            found.extend(json.loads(item.json) for item in page.items)
            if not page.continue_token:
                return found, page.resource_version
            request.continue_token = page.continue_token

    def create_object(self, target: objects.ObjectRef, body: Any, request_id: str | None = None, **fields: Any) -> Any:
        return self._object("Create", objects.WriteObjectRequest(target=target, json=json.dumps(body).encode(), **fields), request_id)

    def update_object(self, target: objects.ObjectRef, body: Any, request_id: str | None = None, **fields: Any) -> Any:
        return self._object("Update", objects.WriteObjectRequest(target=target, json=json.dumps(body).encode(), **fields), request_id)

    def patch_object(self, target: objects.ObjectRef, patch: Any, request_id: str | None = None, **fields: Any) -> Any:
        return self._object("Patch", objects.PatchObjectRequest(target=target, patch=json.dumps(patch).encode(), **fields), request_id)

    def delete_object(self, target: objects.ObjectRef, request_id: str | None = None, **fields: Any) -> Any:
        return self._object("Delete", objects.DeleteObjectRequest(target=target, **fields), request_id)

    def delete_collection(self, target: objects.ObjectRef, request_id: str | None = None, **fields: Any) -> int:
        return int(self.call("Objects/DeleteCollection", objects.DeleteCollectionRequest(target=target, **fields), request_id).deleted)

    def watch_objects(self, target: objects.ObjectRef, resource_version: str = "0", **fields: Any) -> Iterator[tuple[str, Any]]:
        """Type and object of each change after a version. By default all objects come first, and one BOOKMARK ends them."""
        request = objects.WatchObjectsRequest(target=target, resource_version=resource_version or "0", **fields)

        def read(events: Iterator[objects.ObjectEvent]) -> Iterator[tuple[str, Any]]:
            # Initial objects are held back until they are all there: their versions may be too old to resume from.
            held = []
            for event in events:
                is_initial = request.resource_version == "0"
                if is_initial or event.type != event.BOOKMARK:
                    held.append((event.Type.Name(event.type), json.loads(event.object.json)))
                if not is_initial or event.type == event.BOOKMARK:
                    request.resource_version = event.object.resource_version
                    yield from held
                    held.clear()

        return self._resume("Objects/Watch", request, read)

    def _object(self, method: str, request: Any, request_id: str | None = None) -> Any:
        return json.loads(self.call(f"Objects/{method}", request, request_id).json)
