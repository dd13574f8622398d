"""Transactions over objects and keys, and the loop that runs "read, decide, write" until it commits."""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

import json
import random
import time
import warnings
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeVar, Union

import grpc

from . import condition
from .call import PAUSE_SECONDS, Code, is_unknown_call, trailer
from .cancellation import of_thread
from .connection import Connection
from .errors import GuardFailed, Unsupported, WriteFailed
from .messages import encoded, ref
from .v1 import objects_pb2 as objects
from .v1 import store_pb2 as store

if TYPE_CHECKING:
    from typing_extensions import TypeAlias  # noqa: UP035

T = TypeVar("T")
Condition: TypeAlias = Union[store.Compare, objects.ObjectCondition]  # noqa: UP007
# The longest pause after the first conflict: about one commit. It doubles with each further one.
FIRST_PAUSE_SECONDS = 0.005


@dataclass(frozen=True)
class Transacted:
    """The outcome of a transaction. Unless it has `succeeded`, a condition did not hold, and nothing was written."""

    succeeded: bool
    # A mirror that has reached it has all of the transaction's changes.
    revision: int
    # For each write, what its own call returns; None for a write of keys.
    results: list[Any]
    # The transaction is done, but its results are gone.
    results_lost: bool


def transact(
    connection: Connection,
    conditions: Iterable[Condition],
    writes: Iterable[objects.Write],
    *,
    dry_run: bool = False,
    request_id: str | None = None,
    timeout: float | None = None,
) -> Transacted:
    request = objects.TransactRequest(writes=writes, dry_run=dry_run)
    for each in conditions:
        if isinstance(each, store.Compare):
            request.compares.append(each)
        else:
            request.conditions.append(each)
    try:
        response = connection.call("Objects/Transact", request, request_id, timeout=timeout)
    except grpc.RpcError as error:
        if (index := trailer(error, "trireme-write")) is not None:
            raise WriteFailed(int(index), error.code(), error.details(), tuple(map(tuple, error.trailing_metadata()))) from None
        if is_unknown_call(error):
            raise Unsupported("a transaction") from error
        raise

    for result in response.results:
        for text in result.warnings:
            # The line that is named is that of the caller of Client.transact.
            warnings.warn(text, stacklevel=3)
    results = [json.loads(result.json) if result.json else None for result in response.results]
    return Transacted(response.succeeded, response.revision, results, response.results_lost)


class Transaction:
    """One run of the function of Client.atomically. It reads each key and object once, and keeps its writes for the commit."""

    def __init__(self, connection: Connection, deadline: float) -> None:
        self._connection = connection
        self._deadline = deadline
        self._entries: dict[bytes, store.Entry | None] = {}
        self._objects: dict[tuple[str, str, str, str], objects.Object | None] = {}
        self._writes: list[objects.Write] = []

    def get(self, key: str | bytes) -> store.Entry | None:
        """The key's entry, after this run's own writes. An entry that the run has put has no revisions."""
        key = encoded(key)
        for write in reversed(self._writes):
            if write.HasField("put") and write.put.key == key:
                return store.Entry(key=key, value=write.put.value, lease=write.put.lease)
            if write.HasField("delete_keys") and contains(write.delete_keys.keys, key):
                return None

        if key not in self._entries:
            response = self._connection.call("Store/Get", store.GetRequest(key=key), timeout=self._remaining())
            self._entries.setdefault(key, response.entry if response.HasField("entry") else None)
        return self._entries[key]

    def get_object(self, target: objects.ObjectRef) -> Any:
        """The object as it is before this run's writes, or None."""
        if target.subresource not in ("", "status"):
            raise ValueError("a transaction reads whole objects: leave the subresource out")
        name = (target.api_version, target.resource, target.namespace, target.name)
        if name not in self._objects:
            try:
                found = self._connection.call("Objects/Get", objects.GetObjectRequest(target=ref(*name)), timeout=self._remaining())
            except grpc.RpcError as error:
                if error.code() != Code.NOT_FOUND:
                    raise
                found = None
            self._objects.setdefault(name, found)
        found = self._objects[name]
        return None if found is None else json.loads(found.json)

    def write(self, *writes: objects.Write) -> None:
        """Adds writes of trireme.write. The last write of a key counts; an object can have only one."""
        for write in writes:
            if (key := single_key(write)) is not None:
                self._writes = [earlier for earlier in self._writes if single_key(earlier) != key]
            self._writes.append(write)

    def _reads(self) -> list[Condition]:
        """Conditions that hold while all that was read is unchanged."""
        reads: list[Condition] = [condition.key_revision(key, entry.mod_revision if entry else 0) for key, entry in self._entries.items()]
        for name, found in self._objects.items():
            reads.append(condition.object_version(ref(*name), found.resource_version) if found else condition.object_absent(ref(*name)))
        return reads

    def _transact(self, conditions: list[Condition], writes: Iterable[objects.Write] = ()) -> Transacted:
        return transact(self._connection, conditions, writes, timeout=self._remaining())

    def _remaining(self) -> float:
        return self._deadline - time.monotonic()


def single_key(write: objects.Write) -> bytes | None:
    if write.HasField("put"):
        return bytes(write.put.key)
    if write.HasField("delete_keys") and write.delete_keys.keys.WhichOneof("end") is None:
        return bytes(write.delete_keys.keys.start)
    return None


def contains(keys: store.KeyRange, key: bytes) -> bool:
    if keys.prefix:
        return key.startswith(keys.start)
    if keys.HasField("before"):
        return bool(keys.start <= key < keys.before)
    return bool(key >= keys.start if keys.to_last else key == keys.start)


def atomically(connection: Connection, decide: Callable[[Transaction], T], guards: list[Condition], timeout: float) -> tuple[T, int]:
    deadline = time.monotonic() + timeout
    longest_pause = FIRST_PAUSE_SECONDS
    while True:
        transaction = Transaction(connection, deadline)
        if committed := attempt(transaction, decide, guards):
            return committed
        if guards and not transaction._transact(guards).succeeded:
            raise GuardFailed("a guard does not hold, so nothing was written")

        of_thread().wait(random.uniform(0, longest_pause))
        longest_pause = min(2 * longest_pause, PAUSE_SECONDS)


def attempt(transaction: Transaction, decide: Callable[[Transaction], T], guards: list[Condition]) -> tuple[T, int] | None:
    """None if a guard or a read does not hold. An error counts only if they all do: it may stem from reads of different moments."""
    try:
        result = decide(transaction)
    except Exception:
        if transaction._transact(guards + transaction._reads()).succeeded:
            raise
        return None

    conditions = guards + transaction._reads()
    try:
        outcome = transaction._transact(conditions, transaction._writes)
    except grpc.RpcError:
        if transaction._transact(conditions).succeeded:
            raise
        return None
    return (result, outcome.revision) if outcome.succeeded else None
