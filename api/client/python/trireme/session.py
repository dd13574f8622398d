"""Sessions, and their locks and elections: docs/reference/client-libraries.md."""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

import math
import os
import threading
import time
import uuid
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from typing import TYPE_CHECKING, TypeVar

import grpc

from .call import PAUSE_SECONDS
from .cancellation import Cancellation, of_thread
from .errors import Cancelled, LockLost, OutcomeUnknown, SessionEnded, TimedOut
from .failover import LOG
from .messages import encoded
from .v1 import store_pb2 as store

if TYPE_CHECKING:
    from typing_extensions import Self  # noqa: UP035

    from .client import Client

T = TypeVar("T")
# Two thirds of the TTL remain for a renewal to find a master that serves.
RENEWALS_PER_TTL = 3
# How long the first wait for a lock's loss gives a master to answer: enough for a failover.
FIRST_READ_SECONDS = 1.0
# An OSError comes from a token's file.
FAILURES = (grpc.RpcError, OutcomeUnknown, OSError)


def is_lease_gone(error: BaseException) -> bool:
    return isinstance(error, grpc.RpcError) and error.code() == grpc.StatusCode.NOT_FOUND


def describe(error: Exception) -> str:
    return str(error.details() if isinstance(error, grpc.RpcError) else error)


def unanswered() -> Exception:
    return TimedOut("the renewal was not answered")


def queue_of(name: str | bytes) -> store.KeyRange:
    return store.KeyRange(start=encoded(name) + b"/", prefix=True)


class Session:
    """A lease that a thread renews. It ends one TTL after its last acknowledged renewal was sent: before the lease can expire.

    with trireme.Session(client, ttl_seconds=10) as session:
        client.put("/workers/a", "ready", lease=session.lease)
        session.wait()
    """

    def __init__(self, client: Client, ttl_seconds: int = 10, *, timeout: float | None = None) -> None:
        self._client = client
        self._pid = os.getpid()
        self._ended = Cancellation()
        self._mutex = threading.Lock()
        # Why the session has ended, or will have at its deadline.
        self._last_error: Exception | None = unanswered()
        begun = time.monotonic()
        lease = client.grant_lease(ttl_seconds, timeout=timeout)
        self.lease: int = lease.id
        self._ttl: int = lease.ttl_seconds

        # The grant may have spent more than a TTL on finding a master.
        self._renewed_at = time.monotonic()
        client.renew_lease(self.lease, timeout=None if timeout is None else begun + timeout - self._renewed_at)
        threading.Thread(target=self._keep_alive, name="trireme-session", daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        # A forked child that exits must not free its parent's locks.
        if os.getpid() == self._pid:
            self.close()

    def is_alive(self) -> bool:
        """Reads the clock, so the answer is right just after a pause of this process too."""
        with self._mutex:
            return self._remaining() > 0 and not self._ended.event.is_set()

    def wait(self, timeout: float | None = None) -> bool:
        """Waits for the end of the session, and returns whether it has ended."""
        self._ended.wait(timeout)
        return not self.is_alive()

    def last_error(self) -> Exception | None:
        """Why the session has ended: the failure of its last renewal. None while it is alive, and after `close` has ended it."""
        return None if self.is_alive() else self._last_error

    def close(self) -> None:
        """Ends the session and revokes its lease, which releases its locks.

        It tries for one TTL, also if the session has ended: after an outage, the lease has its full time again.
        """
        self._end(None)
        with suppress(*FAILURES):
            self._client.revoke_lease(self.lease, timeout=min(self._ttl, self._client.timeout))

    def lock(self, name: str | bytes, *, timeout: float | None = None) -> Lock:
        """Waits for a lock, by default for as long as the session lives. Locks are not reentrant.

        with session.lock("/locks/report", timeout=30) as lock:
            is_written = client.txn(compares=[lock.guard()], then=[{"put": {"key": b"/report", "value": b"done"}}]).succeeded
        """
        return self.campaign(name, b"", timeout=timeout)

    def try_lock(self, name: str | bytes, *, timeout: float | None = None) -> Lock | None:
        """Takes a lock if it is free, and returns None if it is held."""
        # The key is put only into an empty queue, so that a failed try is in nobody's way.
        is_free = store.Compare(keys=queue_of(name), version=0)
        key, response = self._enqueue(name, b"", [is_free], timeout)
        return Lock(self, key, response.revision) if response.succeeded else None

    def campaign(self, name: str | bytes, value: str | bytes, *, timeout: float | None = None) -> Lock:
        """Waits to lead an election. Others see `value` by Client.leader and Client.observe. Release the result to resign.

        with session.campaign("/elections/scheduler", "host-a") as lock:
            while not lock.wait(1):
                schedule()
        """
        deadline = None if timeout is None else time.monotonic() + timeout
        key, _ = self._enqueue(name, encoded(value), [], timeout)
        try:
            return self._wait_until_first(name, key, deadline)
        except BaseException:
            self._retry_in_background(partial(self._client.delete, key))
            raise

    def _enqueue(
        self, name: str | bytes, value: bytes, compares: list[store.Compare], timeout: float | None
    ) -> tuple[bytes, store.TxnResponse]:
        self._check_alive()
        request_id = uuid.uuid4().hex
        key = encoded(name) + f"/{self.lease:x}-{request_id}".encode()
        request = store.TxnRequest(compares=compares, then=[{"put": {"key": key, "value": value, "lease": self.lease}}])
        enqueue = partial(self._client._call, "Store/Txn", request, request_id)
        dequeue = partial(self._client.delete, key)
        try:
            return key, self._write_while_alive(enqueue, timeout)
        except grpc.RpcError as error:
            if is_lease_gone(error):
                self._end(error)
            self._check_alive()
            raise
        except BaseException as error:
            # The put could arrive after the deletion. Once its id has an outcome, it cannot be applied again.
            self._retry_in_background(enqueue, dequeue)
            if isinstance(error, OutcomeUnknown):
                self._check_alive()
                raise TimedOut(f"no master confirmed the request for {name!r}") from error
            raise

    def _wait_until_first(self, name: str | bytes, key: bytes, deadline: float | None) -> Lock:
        """Watches only the key before this one, so that a handover wakes one waiter."""
        given_up = Cancellation()
        with self._ended.register(given_up.cancel), of_thread().register(given_up.cancel), ExitStack() as cleanup:
            if deadline is not None:
                timer = threading.Timer(min(deadline - time.monotonic(), threading.TIMEOUT_MAX), given_up.cancel)
                cleanup.callback(timer.cancel)
                timer.start()
            while pages := self._client._list(queue_of(name), given_up):
                self._check_alive()
                created = {entry.key: entry.create_revision for page in pages for entry in page.entries}
                if key not in created:
                    raise LockLost(f"{key!r} was deleted")
                ahead = [(revision, other) for other, revision in created.items() if revision < created[key]]
                if not ahead:
                    return Lock(self, key, created[key])
                _, predecessor = max(ahead)
                self._client._wait_for_change(predecessor, pages[0].revision, given_up)
                lock = Lock(self, key, created[key])
                if not given_up.event.is_set() and self._is_first(name, lock, deadline):
                    self._check_alive()
                    return lock

        self._check_alive()
        if deadline is not None and time.monotonic() >= deadline:
            raise TimedOut(f"timed out waiting for {name!r}")
        raise Cancelled("the client is closed, or its task was cancelled")

    def _is_first(self, name: str | bytes, lock: Lock, deadline: float | None) -> bool:
        """Whether the lock's key is there, and no older one. That reads no queue. False if no master tells."""
        is_oldest = store.Compare(keys=queue_of(name), relation="GREATER", create_revision=lock.token - 1)
        until = min(self._renewed_at + self._ttl, math.inf if deadline is None else deadline)
        try:
            timeout = min(until - time.monotonic(), self._client.timeout)
            return bool(self._client.txn(compares=[lock.guard(), is_oldest], timeout=timeout).succeeded)
        except FAILURES:
            return False

    def _release(self, key: bytes, timeout: float | None) -> None:
        try:
            with suppress(SessionEnded):
                self._write_while_alive(partial(self._client.delete, key), timeout)
        except BaseException:
            self._retry_in_background(partial(self._client.delete, key))
            raise

    def _write_while_alive(self, write: Callable[..., T], timeout: float | None) -> T:
        """Makes a write that is safe to repeat, in calls that end no later than the session."""
        deadline = time.monotonic() + (self._client.timeout if timeout is None else timeout)
        unknown = None
        while True:
            self._check_alive()
            until = min(deadline, self._renewed_at + self._ttl)
            try:
                return write(timeout=until - time.monotonic())
            except FAILURES as error:
                if isinstance(error, OutcomeUnknown):
                    unknown = error
                if until <= time.monotonic() < deadline:
                    continue
                if unknown is None or unknown is error:
                    raise
                raise unknown from error

    def _retry_in_background(self, *steps: Callable[[], object]) -> None:
        """Repeats each step until it succeeds. A forgotten key would block its lock for as long as the session lives."""

        def run() -> None:
            for step in steps:
                while self.is_alive():
                    with suppress(*FAILURES):
                        step()
                        break
                    self.wait(PAUSE_SECONDS)

        threading.Thread(target=run, name="trireme-release", daemon=True).start()

    def _keep_alive(self) -> None:
        try:
            while not self.wait(self._renewed_at + self._ttl / RENEWALS_PER_TTL - time.monotonic()):
                sent_at = time.monotonic()
                try:
                    self._client.renew_lease(self.lease, timeout=self._remaining())
                except FAILURES as error:
                    if is_lease_gone(error) or isinstance(error, Cancelled):
                        self._end(error)
                        return
                    with self._mutex:
                        if not self._ended.event.is_set():
                            self._last_error = error
                    self.wait(min(PAUSE_SECONDS, self._remaining()))
                    continue
                with self._mutex:
                    # A late acknowledgement does not revive the session.
                    if self._remaining() > 0 and not self._ended.event.is_set():
                        self._renewed_at = sent_at
                        self._last_error = unanswered()
        finally:
            self._ended.cancel()
            if self._last_error is not None and not isinstance(self._last_error, Cancelled):
                LOG.warning("the session of lease %x has ended: %s", self.lease, describe(self._last_error))

    def _end(self, error: Exception | None) -> None:
        with self._mutex:
            if self._remaining() > 0 and not self._ended.event.is_set():
                self._last_error = error
                self._ended.event.set()
        self._ended.cancel()

    def _remaining(self) -> float:
        return self._renewed_at + self._ttl - time.monotonic()

    def _check_alive(self) -> None:
        if not self.is_alive():
            cause = "" if self._last_error is None else f": {describe(self._last_error)}"
            raise SessionEnded(f"the session of lease {self.lease:x} has ended{cause}") from self._last_error


class Lock:
    """A held lock, or the leadership of an election. `token` is its fencing token: each later holder has a greater one."""

    def __init__(self, session: Session, key: bytes, token: int) -> None:
        self._session = session
        self.key = key
        self.token = token
        self._lost = Cancellation()
        # Acquired once, by the first wait. A watch takes a thread and one of the connection's streams, so it starts on demand.
        self._is_watched = threading.Lock()
        self._was_read = threading.Event()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if os.getpid() == self._session._pid:
            self.release()

    def guard(self) -> store.Compare:
        """A condition for a transaction, which is true only while this lock is held."""
        return store.Compare(keys={"start": self.key}, create_revision=self.token)

    def wait(self, timeout: float | None = None) -> bool:
        """Waits until the lock is released or lost, and returns whether it is.

        It is lost when its session ends or its key is deleted, and not by a disconnection alone.
        The first call starts to watch the key, and gives a master up to a second to answer, even with a shorter timeout.
        """
        begun = time.monotonic()
        if self._is_watched.acquire(blocking=False):
            threading.Thread(target=self._watch_key, name="trireme-lock", daemon=True).start()
            self._was_read.wait(FIRST_READ_SECONDS)
        self._lost.wait(None if timeout is None else begun + timeout - time.monotonic())
        return self._lost.event.is_set() or not self._session.is_alive()

    def release(self, *, timeout: float | None = None) -> None:
        """Releases the lock, as the end of the session does. After an error the session keeps trying in the background."""
        self._lost.cancel()
        self._session._release(self.key, timeout)

    def _watch_key(self) -> None:
        client = self._session._client
        with self._session._ended.register(self._lost.cancel):
            while not self._lost.event.is_set():
                try:
                    pages = client._list(store.KeyRange(start=self.key), self._lost)
                    if any(entry.create_revision == self.token for page in pages for entry in page.entries):
                        self._was_read.set()
                        client._wait_for_change(self.key, pages[0].revision, self._lost)
                    else:
                        self._lost.cancel()
                except FAILURES:
                    self._lost.event.wait(PAUSE_SECONDS)
        self._was_read.set()
