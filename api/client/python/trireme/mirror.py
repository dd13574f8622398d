"""Mirrors: local copies of a prefix or a collection, which a thread keeps current."""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

import json
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Generic, TypeVar

import grpc

from .call import Code, is_unknown_call, pause_seconds
from .cancellation import Cancellation, of_thread
from .connection import Connection
from .errors import Cancelled, TimedOut, Unsupported
from .failover import LOG
from .transport import can_use_grpc, start_thread
from .v1 import objects_pb2 as objects
from .v1 import store_pb2 as store
from .watch import Watch

if TYPE_CHECKING:
    from typing_extensions import Self  # noqa: UP035

K = TypeVar("K", bytes, str)
V = TypeVar("V")
# A change that the mirror matches arrives well within this. A later revision has to be asked for.
PROMPT_SECONDS = 0.05
# One address may be a front door of three masters, of which only one is upgraded.
TRIES_PER_ADDRESS = 3


class View(Mapping[K, V]):
    """A mirror's content at `revision`. It never changes, and never has a part of a transaction. Do not modify its values."""

    def __init__(self, items: dict[K, V], revision: int) -> None:
        self._items: dict[K, V] = items
        self.revision = revision

    def __getitem__(self, key: K | str) -> V:
        """A str also finds the key of its bytes."""
        found: Any = key.encode() if isinstance(key, str) and key not in self._items else key
        if found not in self._items:
            raise KeyError(key)
        return self._items[found]

    def __iter__(self) -> Iterator[K]:
        return iter(self._items)

    def __len__(self) -> int:
        return len(self._items)


@dataclass(frozen=True)
class Change(Generic[K, V]):
    """`old` is None for an addition, and `new` for a deletion."""

    key: K
    old: V | None
    new: V | None


@dataclass(frozen=True)
class Update(Generic[K, V]):
    """A view, and how it differs from the reader's last one, in the order of the keys."""

    view: View[K, V]
    changes: list[Change[K, V]]


@dataclass(frozen=True)
class Source(Generic[K, V]):
    """The stream that a mirror follows."""

    method: str
    # The request for the changes after a revision, or for the whole content first.
    request: Callable[[int | None], Any]
    # Yields whole transactions, and their last message. None is a deletion. The first is the whole content, if that was asked for.
    read: Callable[[Any, Iterator[Any]], Iterator[tuple[dict[K, V | None], Any]]]


def keys_source(prefix: bytes) -> Source[bytes, store.Entry]:
    def request(after: int | None) -> store.WatchRequest:
        return store.WatchRequest(keys={"start": prefix, "prefix": True}, after=after, initial=after is None)

    def read(sent: store.WatchRequest, messages: Iterator[store.WatchResponse]) -> Iterator[tuple[dict[bytes, store.Entry | None], Any]]:
        is_initial = sent.initial
        held: list[store.Event] = []
        for message in messages:
            if is_initial and not message.initial:
                raise Unsupported("a mirror")
            held.extend(message.events)
            if message.progress:
                is_initial = False
                whole = [event for event in held if event.entry.mod_revision <= message.progress]
                held = held[len(whole) :]
                yield {event.entry.key: copied(event.entry) if event.kind == event.PUT else None for event in whole}, message

    return Source("Store/Watch", request, read)


def copied(entry: store.Entry) -> store.Entry:
    """A part of a message keeps the whole message in memory."""
    copy = store.Entry()
    copy.CopyFrom(entry)
    return copy


def objects_source(target: objects.ObjectRef, label_selector: str, field_selector: str) -> Source[str, Any]:
    def request(after: int | None) -> objects.WatchBatchesRequest:
        return objects.WatchBatchesRequest(target=target, label_selector=label_selector, field_selector=field_selector, after=after)

    def read(_sent: object, messages: Iterator[objects.ObjectEventBatch]) -> Iterator[tuple[dict[str, Any], Any]]:
        held: dict[str, Any] = {}
        for message in messages:
            for event in message.events:
                body = json.loads(event.object.json)
                metadata = body["metadata"]
                key = f"{metadata['namespace']}/{metadata['name']}" if metadata.get("namespace") else metadata["name"]
                held[key] = None if event.type == event.DELETED else body
            if message.progress:
                yield held, message
                held = {}

    return Source("Objects/WatchBatches", request, read)


class _StaleContent(Exception):
    """A master has sent a content that is older than the mirror's."""


class Mirror(Generic[K, V]):
    """A copy that follows the cluster through failovers, compactions and restores, until it or its client is closed.

    with client.mirror("/workers/") as workers:
        for update in workers.changes():
            print(update.view.revision, [change.key for change in update.changes])
    """

    def __init__(self, connection: Connection, source: Source[K, V], timeout: float | None) -> None:
        self._connection = connection
        self._source: Source[K, V] = source
        self._closed = Cancellation()
        # Guards the rest.
        self._changed = threading.Condition()
        self._items: dict[K, V] = {}
        # Whether a view has `_items`, which must then be copied before a change.
        self._is_shared = False
        self._revision = 0
        # That of the cluster which has sent the content.
        self._lineage = 0
        self._error: Exception | None = None
        # For each reader, the keys that have changed since its last update, with their values in that.
        self._unread: dict[Cancellation, dict[K, V | None]] = {}
        self._needs_content = True
        self._report_at = 0
        self._stream = Cancellation()
        self._unsupported_answers = 0

        start_thread("mirror", self._run)
        try:
            self.wait_for(1, timeout=timeout)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stops following, and ends the readers of `changes`."""
        if can_use_grpc():
            self._end(Cancelled("the mirror is closed"))

    def view(self) -> View[K, V]:
        """The latest content that has arrived. Raises the error that has ended the mirror."""
        with self._changed:
            if self._error is not None:
                raise self._error
            self._is_shared = True
            return View(self._items, self._revision)

    def wait_for(self, revision: int | str, *, timeout: float | None = None) -> View[K, V]:
        """A view at this revision or resource version, or a later one. With that of a write, it has the write."""
        revision = int(revision)
        begun = time.monotonic()
        deadline = begun + (self._connection.timeout if timeout is None else timeout)
        cancellation = of_thread()
        with cancellation.register(self._wake), self._changed:
            while self._revision < revision and self._error is None:
                now = time.monotonic()
                if cancellation.event.is_set():
                    raise Cancelled("its task was cancelled")
                if now >= deadline:
                    raise TimedOut(f"the mirror has not reached revision {revision}" if self._revision else "no master sent the content")
                if now >= begun + PROMPT_SECONDS:
                    self._ask_for(revision)
                self._changed.wait(min(deadline - now, PROMPT_SECONDS))
            return self.view()

    def changes(self) -> Watch[Update[K, V]]:
        """The whole content as additions, and then each difference to the last update. A slow reader skips views."""
        reader = Cancellation()
        return Watch(self._updates(reader), reader)

    def _updates(self, reader: Cancellation) -> Iterator[Update[K, V]]:
        def leave() -> None:
            with self._changed:
                self._unread.pop(reader, None)
                self._changed.notify_all()

        with self._changed:
            unread = self._unread[reader] = dict.fromkeys(self._items)
        is_first = True
        try:
            with reader.register(leave):
                while update := self._next_update(reader, unread, is_first):
                    is_first = False
                    yield update
        finally:
            if can_use_grpc():
                leave()

    def _next_update(self, reader: Cancellation, unread: dict[K, V | None], is_first: bool) -> Update[K, V] | None:
        with self._changed:
            self._changed.wait_for(lambda: is_first or unread or self._error is not None or reader.event.is_set())
            if reader.event.is_set() or isinstance(self._error, Cancelled):
                return None
            view = self.view()
            changes = [Change(key, unread[key], self._items.get(key)) for key in sorted(unread)]
            unread.clear()
            return Update(view, changes)

    def _ask_for(self, revision: int) -> None:
        """Opens the stream again with `report_at`, unless the whole content or an earlier report is on its way."""
        if not self._needs_content and not self._revision < self._report_at <= revision:
            self._report_at = revision
            self._stream.cancel()

    def _run(self) -> None:
        try:
            while not self._closed.event.is_set() and not self._connection._transport.is_closed:
                self._follow()
            self._end(Cancelled("the client is closed"))
        except Exception as error:  # noqa: BLE001
            self._end(error)

    def _follow(self) -> None:
        """Returns when the mirror needs another request."""
        with self._changed:
            stream = self._stream = Cancellation()
            request = self._request()

        def read(messages: Iterator[Any]) -> Iterator[None]:
            for values, message in self._source.read(request, messages):
                with self._changed:
                    self._apply(values, message.progress, message.lineage)
                    request.CopyFrom(self._request())
                yield

        try:
            with self._closed.register(stream.cancel):
                for _ in self._connection._resume(self._source.method, request, read, stream):
                    pass
        except _StaleContent:
            LOG.warning("a mirror keeps its revision %d: a master has an older state", self._revision)
            self._leave_master("its state is older than a mirror's")
        except grpc.RpcError as error:
            if error.code() == Code.OUT_OF_RANGE:
                LOG.debug("a mirror starts over: its revision %d is compacted, or of another cluster", self._revision)
                with self._changed:
                    self._needs_content = True
            elif self._revision and (error.code() == Code.INTERNAL or is_unknown_call(error)):
                # Only a refusal ends a mirror that has begun: a webhook or an upgraded master can return.
                self._leave_master(error.details())
            elif is_unknown_call(error):
                self._unsupported_answers += 1
                if self._unsupported_answers >= TRIES_PER_ADDRESS * len(self._connection._config.masters):
                    raise Unsupported("a mirror") from None
                self._leave_master("it serves no mirror")
            else:
                raise

    def _request(self) -> Any:
        request = self._source.request(None if self._needs_content else self._revision)
        request.report_at = self._report_at if self._report_at > self._revision else 0
        request.lineage = 0 if self._needs_content else self._lineage
        return request

    def _leave_master(self, reason: str) -> None:
        self._connection._fail_over(self._connection._failover.current, reason)
        self._closed.event.wait(pause_seconds())

    def _apply(self, values: dict[K, V | None], revision: int, lineage: int) -> None:
        if self._needs_content:
            if lineage == self._lineage and revision < self._revision:
                raise _StaleContent
            values = {**dict.fromkeys(self._items), **values}
            self._needs_content = False
            self._revision, self._lineage = revision, lineage

        for key, new in values.items():
            old = self._items.get(key)
            if old != new:
                self._set(key, old, new)
        self._revision = max(self._revision, revision)
        self._changed.notify_all()

    def _set(self, key: K, old: V | None, new: V | None) -> None:
        if self._is_shared:
            self._items = self._items.copy()
            self._is_shared = False
        if new is None:
            del self._items[key]
        else:
            self._items[key] = new
        # A reader that is collected leaves meanwhile.
        for unread in list(self._unread.values()):
            if unread.setdefault(key, old) == new:
                del unread[key]

    def _end(self, error: Exception) -> None:
        with self._changed:
            if self._error is None:
                self._error = error
            self._changed.notify_all()
        self._closed.cancel()

    def _wake(self) -> None:
        with self._changed:
            self._changed.notify_all()
