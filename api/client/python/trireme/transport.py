"""The threads and channels that carry out the decisions of failover.py."""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

import sys
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import grpc

from .call import is_transient
from .cancellation import of_thread
from .certificates import Certificates
from .channel import Channel
from .config import Config
from .failover import Failover, Link
from .liveness import NEVER, PATIENCE_MIN_SECONDS, Waiter

# The messages of grpc.health.v1 have one field each, so they are given as bytes. The request names the service that tells whether a
# master has a leader, and repeats that each second.
LEADER_REQUEST = b"\x0a\x11trireme.v1.Leader"
SERVING = b"\x08\x01"


def can_start_threads() -> bool:
    """Python 3.12 may refuse to while it exits."""
    return sys.version_info[:2] != (3, 12) or threading.main_thread().is_alive()


def can_use_grpc() -> bool:
    """Not while Python collects its last objects: it has stopped gRPC's threads by then, which may hold their locks."""
    return not sys.is_finalizing()


def start_thread(name: str, target: Callable[[], object]) -> None:
    if can_start_threads():
        threading.Thread(target=target, name=f"trireme-{name}", daemon=True).start()


class ThreadTransport:
    """Hold `lock` to use `failover`."""

    def __init__(self, config: Config) -> None:
        self.lock = threading.Condition()
        self.certificates = Certificates(config)
        self.is_closed = False
        self._config = config
        self._open_channels: weakref.WeakSet[Channel] = weakref.WeakSet()
        # What to call when the client moves.
        self._calls: set[Callable[[], object]] = set()
        # The connection of each stream, by the function that cancels it.
        self._streams: dict[Callable[[], object], Link] = {}
        self._is_supervising = False
        # Without a cycle, a client that is dropped closes its connection at once.
        self.failover = Failover(config.masters, weakref.proxy(self))

    def close(self) -> None:
        if not can_use_grpc():
            return
        with self.lock:
            self.is_closed = True
            self.wake_waiters()
            channels = list(self._open_channels)
        for channel in channels:
            channel.close()

    def open_channel(self, master: str) -> Channel:
        channel = Channel(self._config, master, self.certificates.current())
        self._open_channels.add(channel)
        if self.is_closed:
            channel.close()
        return channel

    def start_probe(self, link: Link, probe: int) -> None:
        start_thread("probe", lambda: self._probe(link, probe))

    def wake_waiters(self) -> None:
        self.lock.notify_all()
        for wake in self._calls.copy():
            wake()

    @contextmanager
    def waking(self, wake: Callable[[], object]) -> Iterator[None]:
        """Calls `wake` each time that the client moves."""
        self._calls.add(wake)
        try:
            yield
        finally:
            self._calls.remove(wake)

    @contextmanager
    def supervising(self, link: Link, cancel: Callable[[], object]) -> Iterator[None]:
        """Cancels a stream when the client leaves its master as suspect. One thread does so for all streams."""
        with self.lock:
            self._streams[cancel] = link
            if not self._is_supervising:
                start_thread("supervisor", self._supervise_streams)
                self._is_supervising = True
        try:
            yield
        finally:
            # gRPC cancels a stream that nothing refers to.
            if can_use_grpc():
                del self._streams[cancel]

    def wait_until_has_master(self, wanted: bool, timeout: float | None) -> bool:
        """Keeps the sign of life going meanwhile. Returns False after the timeout, or when the client is closed."""
        deadline = NEVER if timeout is None else time.monotonic() + timeout
        cancellation = of_thread()
        with self.lock:
            # It notices the cancellation at its next check, within a second and a half.
            while not self.is_closed and not cancellation.event.is_set():
                now = time.monotonic()
                self.failover.supervise(now, Waiter.STREAM)
                if self.failover.has_master == wanted or now >= deadline:
                    return self.failover.has_master == wanted
                self.lock.wait(min(self._next_check(now, self.failover.current), deadline) - now)
            return False

    def _next_check(self, now: float, link: Link) -> float:
        return link.liveness.next_check(now, self.failover.patience.get(now))

    def _supervise_streams(self) -> None:
        with self.lock:
            # Most lists have ended by then.
            self.lock.wait(PATIENCE_MIN_SECONDS / 2)
            while (streams := self._streams.copy()) and not self.is_closed:
                now = time.monotonic()
                links = set(streams.values())
                self.failover.supervise(now, Waiter.STREAM)
                for link in links:
                    self.failover.ask(now, link, Waiter.STREAM)
                for cancel, link in streams.items():
                    if self.failover.is_left(now, link):
                        cancel()
                self.lock.wait(min(self._next_check(now, link) for link in links) - now)
            self._is_supervising = False

    def _probe(self, link: Link, probe: int) -> None:
        # gRPC raises a ValueError once the client is closed.
        with suppress(ValueError):
            try:
                self._follow_leader(link, probe)
            except grpc.RpcError as error:
                # A refusal, such as for lack of memory, shows that the master answers.
                is_answer = not is_transient(error) or error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED
                self._record_sign(link, probe, is_answer, None)

    def _follow_leader(self, link: Link, probe: int) -> None:
        """Asks for a sign of life, and receives further ones for as long as a stream waits."""
        asked_at: float | None = time.monotonic()
        route = link.channel.route(None)
        signs = route.unary_stream("/grpc.health.v1.Health/Watch")(LEADER_REQUEST)
        try:
            for sign in signs:
                link.checks_repetitions = True
                if not self._record_sign(link, probe, sign == SERVING, asked_at):
                    return
                asked_at = None
            # The master is stopping.
            self._record_sign(link, probe, False, None)
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.NOT_FOUND:
                raise
            # A master of 0.6.0 tells only whether it is ready, and only when it is asked.
            link.checks_repetitions = False
            with self.lock:
                asked_at = time.monotonic()
                link.liveness.record_answer(asked_at)
            self._record_sign(link, probe, route.unary_unary("/grpc.health.v1.Health/Check")(b"") == SERVING, asked_at)
        finally:
            signs.cancel()

    def _record_sign(self, link: Link, probe: int, serves: bool, asked_at: float | None) -> bool:
        with self.lock:
            return not self.is_closed and self.failover.record_sign(time.monotonic(), link, probe, serves, asked_at)
