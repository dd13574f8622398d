"""Cancellation of blocking calls from another thread."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager


class Cancellation:
    """An event that interrupts the calls that are registered with it."""

    def __init__(self) -> None:
        self.event = threading.Event()
        self._callbacks: dict[object, Callable[[], object]] = {}

    def cancel(self) -> None:
        self.event.set()
        for callback in self._callbacks.copy().values():
            callback()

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
