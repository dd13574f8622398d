"""Cancellation of blocking calls from another thread."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

_thread = threading.local()


class Cancellation:
    """An event that interrupts the calls that are registered with it."""

    def __init__(self) -> None:
        self.event = threading.Event()
        self._callbacks: dict[object, Callable[[], object]] = {}

    def cancel(self) -> None:
        self.event.set()
        for callback in self._callbacks.copy().values():
            callback()

    def adopt_thread(self) -> None:
        """From now on it also interrupts whatever this thread waits for in the library."""
        _thread.cancellation = self

    @contextmanager
    def governing_thread(self) -> Iterator[None]:
        """As `adopt_thread`, but only for the block, in place of the thread's own cancellation."""
        own = getattr(_thread, "cancellation", None)
        self.adopt_thread()
        try:
            yield
        finally:
            _thread.cancellation = own

    def wait(self, timeout: float | None) -> None:
        """Returns at this cancellation, at the thread's, or after the timeout."""
        woken = threading.Event()
        with self.register(woken.set), of_thread().register(woken.set):
            woken.wait(timeout)

    @contextmanager
    def register(self, callback: Callable[[], object]) -> Iterator[None]:
        """Calls `callback` at least once if the cancellation comes before the end of the block."""
        handle = object()
        self._callbacks[handle] = callback
        try:
            if self.event.is_set():
                callback()
            yield
        finally:
            del self._callbacks[handle]


def of_thread() -> Cancellation:
    """The cancellation that has adopted this thread, or else one that never comes."""
    return getattr(_thread, "cancellation", None) or Cancellation()
