"""The iterator of a watch."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, TypeVar

from .cancellation import Cancellation, of_thread
from .errors import Cancelled
from .transport import can_use_grpc

if TYPE_CHECKING:
    from typing_extensions import Self  # noqa: UP035

T = TypeVar("T")


class Watch(Iterator[T]):
    """Changes, until the watch or its client is closed.

    with client.watch("/jobs/") as events:
        threading.Timer(60, events.close).start()
        for event in events:
            print(event.entry.key)
    """

    def __init__(self, items: Iterator[T], cancellation: Cancellation) -> None:
        self._items = items
        self._cancellation = cancellation

    def __next__(self) -> T:
        of_work = of_thread()
        with of_work.register(self._cancellation.cancel):
            if not self._cancellation.event.is_set():
                for item in self._items:
                    return item
        if of_work.event.is_set():
            raise Cancelled("its task was cancelled")
        raise StopIteration

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the iteration, also in another thread that waits for a change."""
        if can_use_grpc():
            self._cancellation.cancel()
