"""Keys, leases and Kubernetes objects. `call` reaches every other option with the messages of trireme.v1."""
# mypy: disable-error-code="import-untyped, import-not-found, no-any-return"

from __future__ import annotations

import json
import time
import uuid
import warnings
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, groupby
from typing import Any, TypeVar

import grpc

from . import leadership, transaction
from .cancellation import Cancellation
from .connection import Connection
from .errors import OutcomeUnknown, TimedOut, Unsupported
from .messages import encoded
from .mirror import Mirror, keys_source, objects_source
from .session import Lock
from .transaction import Condition, Transacted, Transaction
from .v1 import objects_pb2 as objects
from .v1 import store_pb2 as store
from .watch import Watch

T = TypeVar("T")


def oldest(entries: Iterable[store.Entry]) -> store.Entry | None:
    return min(entries, key=lambda entry: entry.create_revision, default=None)


class Client(Connection):
    """Client() connects as Config.from_environment says. Objects are dictionaries, and timeouts are seconds.

    The server's warnings about an object, such as a misspelt field, become Python's.

    try:
        client.put("greeting", "hello", timeout=5)
    except trireme.OutcomeUnknown as error:
        client.put("greeting", "hello", request_id=error.request_id)
    """

    def get(self, key: str | bytes, *, timeout: float | None = None) -> store.Entry | None:
        response = self.call("Store/Get", store.GetRequest(key=encoded(key)), timeout=timeout)
        return response.entry if response.HasField("entry") else None

    def get_prefix(self, prefix: str | bytes, *, timeout: float | None = None) -> tuple[list[store.Entry], int]:
        """The entries with a prefix, and their revision."""
        pages = self.call("Store/List", store.ListRequest(keys={"start": encoded(prefix), "prefix": True}), timeout=timeout)
        return [entry for page in pages for entry in page.entries], pages[0].revision

    def get_level(
        self, prefix: str | bytes, separator: str | bytes = "/", *, timeout: float | None = None
    ) -> tuple[list[store.Entry], list[bytes], int]:
        """One level below a prefix: its entries, the prefixes of the next level, and their revision."""
        request = store.ListRequest(keys={"start": encoded(prefix), "prefix": True}, separator=encoded(separator))
        pages = self.call("Store/List", request, timeout=timeout)
        entries = [entry for page in pages for entry in page.entries]
        if separator and any(request.separator in entry.key[len(request.keys.start) :] for entry in entries):
            raise Unsupported("a list of one level")
        return entries, [below for page in pages for below in page.prefixes], pages[0].revision

    def transact(
        self,
        conditions: Iterable[Condition],
        writes: Iterable[objects.Write],
        *,
        dry_run: bool = False,
        request_id: str | None = None,
        timeout: float | None = None,
    ) -> Transacted:
        """Writes objects and keys, all or none, if the conditions hold. Check `succeeded`. WriteFailed names a refused write.

        done = client.transact([lock.guard()], [trireme.write.delete_object(job), trireme.write.put("/jobs/last", "a")])
        """
        return transaction.transact(self, conditions, writes, dry_run=dry_run, request_id=request_id, timeout=timeout)

    def atomically(
        self, decide: Callable[[Transaction], T], guards: Iterable[Condition] = (), *, timeout: float | None = None
    ) -> tuple[T, int]:
        """Runs `decide` until its writes commit with all that it has read unchanged. Returns its result, and the revision.

        GuardFailed if a guard does not hold. `decide` can run several times, so it should have no other effects.

        def increment(tx):
            entry = tx.get("/counter")
            tx.write(trireme.write.put("/counter", str(int(entry.value) + 1 if entry else 1)))

        client.atomically(increment, [lock.guard()])
        """
        return transaction.atomically(self, decide, list(guards), self.timeout if timeout is None else timeout)

    def mirror(self, prefix: str | bytes, *, timeout: float | None = None) -> Mirror[bytes, store.Entry]:
        """A local copy of the entries with a prefix. It has the present ones when this returns."""
        return Mirror(self, keys_source(encoded(prefix)), timeout)

    def mirror_objects(
        self, target: objects.ObjectRef, label_selector: str = "", field_selector: str = "", *, timeout: float | None = None
    ) -> Mirror[str, Any]:
        """As `mirror`, for a collection. Its keys are NAMESPACE/NAME, or NAME for a cluster-wide kind."""
        return Mirror(self, objects_source(target, label_selector, field_selector), timeout)

    def lead(self, name: str | bytes, value: str | bytes, work: Callable[[Lock], T], ttl_seconds: int = 10) -> T:
        """Campaigns, runs `work` while it leads, and campaigns again after each loss.

        At a loss, `lock.wait` returns True, and the calls and watches of this thread raise Cancelled.
        If `work` ends while it still leads, this resigns, and passes on its result or error.
        """
        return leadership.lead(self, name, value, work, ttl_seconds)

    def txn(self, /, request_id: str | None = None, *, timeout: float | None = None, **fields: Any) -> store.TxnResponse:
        """A transaction with the fields of TxnRequest."""
        return self.call("Store/Txn", store.TxnRequest(**fields), request_id, timeout=timeout)

    def put(
        self,
        key: str | bytes,
        value: str | bytes,
        lease: int = 0,
        mod_revision: int | None = None,
        *,
        ttl_seconds: int | None = None,
        request_id: str | None = None,
        timeout: float | None = None,
    ) -> int | None:
        """Returns the revision, or None if the key does not have `mod_revision`. A missing key has 0.

        With `ttl_seconds`, the key gets a lease of its own, and is deleted after that time.
        """
        if ttl_seconds is not None and lease:
            raise ValueError("give either a lease or ttl_seconds")
        compares = [] if mod_revision is None else [{"keys": {"start": encoded(key)}, "mod_revision": mod_revision}]
        request = store.TxnRequest(compares=compares, then=[{"put": {"key": encoded(key), "value": encoded(value), "lease": lease}}])
        if ttl_seconds is None:
            response = self.call("Store/Txn", request, request_id, timeout=timeout)
        else:
            response = self._put_with_ttl(request, ttl_seconds, request_id, self.timeout if timeout is None else timeout)
        return int(response.revision) if response.succeeded else None

    def delete(self, key: str | bytes, *, request_id: str | None = None, timeout: float | None = None) -> bool:
        """Returns whether the key existed."""
        keys = {"start": encoded(key)}
        exists = {"keys": keys, "relation": "GREATER", "version": 0}
        return bool(self.txn(request_id, timeout=timeout, compares=[exists], then=[{"delete": {"keys": keys}}]).succeeded)

    def watch(self, prefix: str | bytes, after: int | None = None) -> Watch[store.Event]:
        """Each change after a revision, or after this call, once. OUT_OF_RANGE if that is compacted."""
        return self._watch(store.KeyRange(start=encoded(prefix), prefix=True), after)

    def watch_key(self, key: str | bytes, after: int | None = None) -> Watch[store.Event]:
        """As `watch`, for one key."""
        return self._watch(store.KeyRange(start=encoded(key)), after)

    def leader(self, name: str | bytes, *, timeout: float | None = None) -> store.Entry | None:
        """The entry of an election's leader or a lock's holder. Its create_revision is the fencing token."""
        return oldest(self.get_prefix(encoded(name) + b"/", timeout=timeout)[0])

    def observe(self, name: str | bytes) -> Watch[store.Entry | None]:
        """What `leader` returns, and then each change of it. A slow reader may miss a leader.

        for leader in client.observe("/elections/scheduler"):
            print(leader.value if leader else "no leader")
        """
        cancellation = Cancellation()
        leaders = self._leaders(store.KeyRange(start=encoded(name) + b"/", prefix=True), cancellation)
        return Watch((leader for leader, _ in groupby(leaders)), cancellation)

    def grant_lease(self, ttl_seconds: int, *, request_id: str | None = None, timeout: float | None = None) -> store.Lease:
        return self.call("Store/GrantLease", store.GrantLeaseRequest(ttl_seconds=ttl_seconds), request_id, timeout=timeout)

    def renew_lease(self, lease: int, *, timeout: float | None = None) -> store.Lease:
        return self.call("Store/RenewLease", store.LeaseRef(id=lease), timeout=timeout)

    def revoke_lease(self, lease: int, *, request_id: str | None = None, timeout: float | None = None) -> store.RevokeLeaseResponse:
        return self.call("Store/RevokeLease", store.LeaseRef(id=lease), request_id, timeout=timeout)

    def discover(self, *, timeout: float | None = None) -> list[objects.Resource]:
        return list(self.call("Objects/Discover", objects.DiscoverRequest(), timeout=timeout).resources)

    def get_object(self, /, target: objects.ObjectRef, *, timeout: float | None = None, **fields: Any) -> Any:
        """Here and below, `fields` are further fields of the call's request."""
        return self._object("Get", objects.GetObjectRequest(target=target, **fields), None, timeout)

    def list_objects(self, /, target: objects.ObjectRef, *, timeout: float | None = None, **fields: Any) -> tuple[list[Any], str]:
        """The objects of all pages, and their resource version."""
        request = objects.ListObjectsRequest(target=target, **fields)
        found: list[Any] = []
        begun = time.monotonic()
        while True:
            page = self.call("Objects/List", request, timeout=None if timeout is None else begun + timeout - time.monotonic())
            found.extend(json.loads(item.json) for item in page.items)
            if not page.continue_token:
                return found, page.resource_version
            request.continue_token = page.continue_token

    def create_object(
        self, /, target: objects.ObjectRef, body: Any, request_id: str | None = None, *, timeout: float | None = None, **fields: Any
    ) -> Any:
        request = objects.WriteObjectRequest(target=target, json=json.dumps(body).encode(), **fields)
        return self._object("Create", request, request_id, timeout)

    def update_object(
        self, /, target: objects.ObjectRef, body: Any, request_id: str | None = None, *, timeout: float | None = None, **fields: Any
    ) -> Any:
        request = objects.WriteObjectRequest(target=target, json=json.dumps(body).encode(), **fields)
        return self._object("Update", request, request_id, timeout)

    def patch_object(
        self, /, target: objects.ObjectRef, patch: Any, request_id: str | None = None, *, timeout: float | None = None, **fields: Any
    ) -> Any:
        request = objects.PatchObjectRequest(target=target, patch=json.dumps(patch).encode(), **fields)
        return self._object("Patch", request, request_id, timeout)

    def delete_object(
        self, /, target: objects.ObjectRef, request_id: str | None = None, *, timeout: float | None = None, **fields: Any
    ) -> Any:
        request = objects.DeleteObjectRequest(target=target, **fields)
        return self._object("Delete", request, request_id, timeout)

    def delete_collection(
        self, /, target: objects.ObjectRef, request_id: str | None = None, *, timeout: float | None = None, **fields: Any
    ) -> int:
        request = objects.DeleteCollectionRequest(target=target, **fields)
        return int(self.call("Objects/DeleteCollection", request, request_id, timeout=timeout).deleted)

    def watch_objects(self, /, target: objects.ObjectRef, resource_version: str = "0", **fields: Any) -> Watch[tuple[str, Any]]:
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

        cancellation = Cancellation()
        return Watch(self._resume("Objects/Watch", request, read, cancellation), cancellation)

    def _put_with_ttl(self, request: store.TxnRequest, ttl_seconds: int, request_id: str | None, timeout: float) -> store.TxnResponse:
        """The grant's id follows from the put's, so that a resend gets the same lease, and is the same request."""
        deadline = time.monotonic() + timeout
        call = self.call if request_id else self._call
        put_id = request_id or uuid.uuid4().hex
        try:
            lease = call("Store/GrantLease", store.GrantLeaseRequest(ttl_seconds=ttl_seconds), f"{put_id}/lease", timeout=timeout)
        except OutcomeUnknown as error:
            if request_id:
                raise OutcomeUnknown("no master confirmed its lease", request_id) from error
            raise TimedOut("no master confirmed the key's lease") from error
        request.then[0].put.lease = lease.id
        return call("Store/Txn", request, put_id, timeout=deadline - time.monotonic())

    def _object(self, method: str, request: Any, request_id: str | None, timeout: float | None) -> Any:
        response = self.call(f"Objects/{method}", request, request_id, timeout=timeout)
        for text in response.warnings:
            # The line that is named is that of the caller of the public method.
            warnings.warn(text, stacklevel=3)
        return json.loads(response.json)

    def _watch(self, keys: store.KeyRange, after: int | None) -> Watch[store.Event]:
        if after is None:
            # Any key tells the revision, but a grant may cover only the watched ones.
            after = self.call("Store/Get", store.GetRequest(key=keys.start or b"\0")).revision
        cancellation = Cancellation()
        return Watch(chain.from_iterable(self._revisions(keys, after, cancellation)), cancellation)

    def _revisions(self, keys: store.KeyRange, after: int, cancellation: Cancellation) -> Iterator[list[store.Event]]:
        """Events in batches of whole revisions."""
        request = store.WatchRequest(keys=keys, after=after)

        def read(messages: Iterator[store.WatchResponse]) -> Iterator[list[store.Event]]:
            # A revision is held back until it is whole: a new stream would repeat it from its beginning.
            held: list[store.Event] = []
            for message in messages:
                held.extend(message.events)
                request.after = max(request.after, message.progress)
                yield [event for event in held if event.entry.mod_revision <= request.after]
                held = [event for event in held if event.entry.mod_revision > request.after]

        return self._resume("Store/Watch", request, read, cancellation)

    def _list(self, keys: store.KeyRange, cancellation: Cancellation) -> list[store.ListResponse]:
        """The pages of a range, after any outage; none if it is cancelled."""

        def read(pages: Iterator[store.ListResponse]) -> Iterator[list[store.ListResponse]]:
            yield list(pages)

        return next(self._resume("Store/List", store.ListRequest(keys=keys), read, cancellation), [])

    def _wait_for_change(self, key: bytes, after: int, cancellation: Cancellation) -> None:
        """Returns after a change of the key, a compaction that may hide one, or the cancellation."""
        try:
            any(self._revisions(store.KeyRange(start=key), after, cancellation))
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.OUT_OF_RANGE:
                raise

    def _leaders(self, keys: store.KeyRange, cancellation: Cancellation) -> Iterator[store.Entry | None]:
        """The oldest entry of a range after each batch of changes. It lists the range again after a compaction."""
        while pages := self._list(keys, cancellation):
            candidates = {entry.key: entry for page in pages for entry in page.entries}
            yield oldest(candidates.values())
            try:
                for events in self._revisions(keys, pages[0].revision, cancellation):
                    for event in events:
                        if event.kind == event.DELETE:
                            candidates.pop(event.entry.key, None)
                        else:
                            candidates[event.entry.key] = event.entry
                    yield oldest(candidates.values())
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.OUT_OF_RANGE:
                    raise
