"""The client for asyncio. Its methods have the arguments, results and errors of the blocking ones, and can be cancelled.

async with trireme.aio.Client() as client:
    await client.put("greeting", "hello", timeout=5)
    async with await client.session(10) as session, await session.lock("/locks/report") as lock:
        print("fencing token:", lock.token)

Each operation runs the blocking library in a thread of its own, so retries, sessions, watches and mirrors are the same code.
It also renews a session while the event loop is busy.
"""

from __future__ import annotations

import asyncio
import contextvars
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable
from concurrent.futures import CancelledError, Future
from contextlib import AbstractContextManager, suppress
from functools import cache, partial, wraps
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from . import client, session, transaction, watch
from .cancellation import Cancellation, of_thread
from .config import Config
from .errors import Cancelled
from .mirror import K, Update, View
from .mirror import Mirror as BlockingMirror
from .transport import start_thread

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec, Self  # noqa: UP035

    P = ParamSpec("P")

T = TypeVar("T")
R = TypeVar("R")
A = TypeVar("A")


class _Job(Generic[T]):
    """Blocking work in a thread of its own. A pool would run out, because locks and watches wait without a limit."""

    def __init__(self, work: Callable[[], T]) -> None:
        self.outcome: Future[T] = Future()
        self.cancellation = Cancellation()
        self._done = asyncio.Event()
        threading.Thread(target=self._run, args=(work, asyncio.get_running_loop()), name="trireme-job", daemon=True).start()

    async def wait(self) -> None:
        await self._done.wait()

    def _run(self, work: Callable[[], T], loop: asyncio.AbstractEventLoop) -> None:
        self.cancellation.adopt_thread()
        try:
            self.outcome.set_result(work())
        except BaseException as error:  # noqa: BLE001
            self.outcome.set_exception(error)
        # The loop may be closed.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(self._done.set)


async def _run(work: Callable[[], T]) -> T:
    job = _Job(work)
    try:
        await job.wait()
    except asyncio.CancelledError:
        job.cancellation.cancel()
        job.outcome.add_done_callback(_discard)
        raise
    return job.outcome.result()


async def _run_around(operation: Callable[[Callable[[A], T]], R], function: Callable[[A], Awaitable[T]]) -> R:
    """Runs a blocking operation that calls a coroutine function. Each call is a task, which the operation's thread can cancel."""
    loop = asyncio.get_running_loop()
    context = contextvars.copy_context()

    async def run(argument: A, cancellation: Cancellation) -> T:
        task = asyncio.current_task()
        assert task
        # A second cancellation would interrupt the function's cleanup.
        cancel_once = cache(task.cancel)
        with cancellation.register(lambda: loop.call_soon_threadsafe(cancel_once)):
            return await function(argument)

    def call(argument: A) -> T:
        try:
            return context.run(asyncio.run_coroutine_threadsafe, run(argument, of_thread()), loop).result()
        except CancelledError:
            raise Cancelled("its task was cancelled") from None

    job = _Job(partial(operation, call))
    try:
        await job.wait()
    except asyncio.CancelledError:
        job.cancellation.cancel()
        # The function must not outlive its caller, and a leader resigns first.
        await job.wait()
        raise
    return job.outcome.result()


def _discard(outcome: Future[Any]) -> None:
    """Ends a session, a lock, a watch or a mirror that a cancelled task has got after all."""
    if outcome.exception() is None and isinstance(result := outcome.result(), AbstractContextManager):
        start_thread("discard", lambda: result.__exit__(None, None, None))


def _awaitable(method: Callable[Concatenate[Any, P], T]) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    return _wrapping(method, lambda result: result)


def _wrapping(method: Callable[Concatenate[Any, P], T], wrap: Callable[[T], R]) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, R]]:
    @wraps(method)
    async def awaitable(self: Any, /, *arguments: P.args, **options: P.kwargs) -> R:
        return wrap(await _run(partial(method, self.blocking, *arguments, **options)))

    return awaitable


class Watch(AsyncIterator[T]):
    """Changes, until the watch or its client is closed. A cancelled wait for the next one loses none.

    async with await client.watch("/jobs/") as events:
        async for event in events:
            print(event.entry.key)
    """

    def __init__(self, blocking: watch.Watch[T]) -> None:
        self.blocking = blocking
        self._next: _Job[list[T]] | None = None

    async def __anext__(self) -> T:
        job = self._next = self._next or _Job(partial(_take_one, self.blocking))
        await job.wait()
        if job is not self._next:
            raise RuntimeError("another task reads this watch")
        self._next = None
        for item in job.outcome.result():
            return item
        raise StopAsyncIteration

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        # A thread may still wait for the next change.
        self.close()

    def close(self) -> None:
        """Ends the iteration, also in another task that waits for a change."""
        self.blocking.close()


def _take_one(items: watch.Watch[T]) -> list[T]:
    """Empty at the end. A Future cannot carry StopIteration into a coroutine."""
    for item in items:
        return [item]
    return []


class Mirror(Generic[K, T]):
    """A copy that follows the cluster. A thread keeps it current, also while the event loop is busy.

    async with await client.mirror("/workers/") as workers:
        async for update in workers.changes():
            print(update.view.revision, [change.key for change in update.changes])
    """

    def __init__(self, blocking: BlockingMirror[K, T]) -> None:
        self.blocking: BlockingMirror[K, T] = blocking

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.blocking.close()

    def view(self) -> View[K, T]:
        return self.blocking.view()

    async def wait_for(self, revision: int | str, *, timeout: float | None = None) -> View[K, T]:
        return await _run(partial(self.blocking.wait_for, revision, timeout=timeout))

    def changes(self) -> Watch[Update[K, T]]:
        return Watch(self.blocking.changes())


class Transaction:
    """One run of the function of Client.atomically. Reads are awaited; `write` only keeps its writes for the commit."""

    def __init__(self, blocking: transaction.Transaction) -> None:
        self.blocking = blocking
        self.write = blocking.write

    get = _awaitable(transaction.Transaction.get)
    get_object = _awaitable(transaction.Transaction.get_object)


class Lock:
    """A held lock, or the leadership of an election. `token` is its fencing token."""

    def __init__(self, blocking: session.Lock) -> None:
        self.blocking = blocking
        self.key = blocking.key
        self.token = blocking.token
        self.guard = blocking.guard

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.release()

    wait = _awaitable(session.Lock.wait)
    release = _awaitable(session.Lock.release)


class Session:
    """A lease that is renewed until it is closed. A cancelled wait for a lock leaves its queue."""

    def __init__(self, blocking: session.Session) -> None:
        self.blocking = blocking
        self.lease = blocking.lease
        self.is_alive = blocking.is_alive
        self.last_error = blocking.last_error

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    wait = _awaitable(session.Session.wait)
    close = _awaitable(session.Session.close)
    lock = _wrapping(session.Session.lock, Lock)
    try_lock = _wrapping(session.Session.try_lock, lambda lock: None if lock is None else Lock(lock))
    campaign = _wrapping(session.Session.campaign, Lock)


class Client:
    """As trireme.Client. A write that is cancelled may have been applied: give it a `request_id`, and send it again to find out."""

    def __init__(self, config: Config | None = None, timeout: float = 60.0) -> None:
        self.blocking = client.Client(config, timeout)
        self.has_master = self.blocking.has_master

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def session(self, ttl_seconds: int = 10, *, timeout: float | None = None) -> Session:
        return Session(await _run(partial(session.Session, self.blocking, ttl_seconds, timeout=timeout)))

    async def atomically(
        self, decide: Callable[[Transaction], Awaitable[T]], guards: Iterable[transaction.Condition] = (), *, timeout: float | None = None
    ) -> tuple[T, int]:
        """As the blocking one, with a coroutine function."""

        def operation(run: Callable[[transaction.Transaction], T]) -> tuple[T, int]:
            return self.blocking.atomically(run, guards, timeout=timeout)

        return await _run_around(operation, lambda blocking: decide(Transaction(blocking)))

    async def lead(self, name: str | bytes, value: str | bytes, work: Callable[[Lock], Awaitable[T]], ttl_seconds: int = 10) -> T:
        """As the blocking one. `work` runs as a task, which is cancelled at a loss. Cancelling this cancels it, and resigns."""

        def operation(run: Callable[[session.Lock], T]) -> T:
            return self.blocking.lead(name, value, run, ttl_seconds)

        return await _run_around(operation, lambda blocking: work(Lock(blocking)))

    call = _awaitable(client.Client.call)
    close = _awaitable(client.Client.close)
    wait_for_master = _awaitable(client.Client.wait_for_master)
    wait_for_outage = _awaitable(client.Client.wait_for_outage)

    get = _awaitable(client.Client.get)
    get_prefix = _awaitable(client.Client.get_prefix)
    get_level = _awaitable(client.Client.get_level)
    transact = _awaitable(client.Client.transact)
    txn = _awaitable(client.Client.txn)
    put = _awaitable(client.Client.put)
    delete = _awaitable(client.Client.delete)
    leader = _awaitable(client.Client.leader)
    grant_lease = _awaitable(client.Client.grant_lease)
    renew_lease = _awaitable(client.Client.renew_lease)
    revoke_lease = _awaitable(client.Client.revoke_lease)

    discover = _awaitable(client.Client.discover)
    get_object = _awaitable(client.Client.get_object)
    list_objects = _awaitable(client.Client.list_objects)
    create_object = _awaitable(client.Client.create_object)
    update_object = _awaitable(client.Client.update_object)
    patch_object = _awaitable(client.Client.patch_object)
    delete_object = _awaitable(client.Client.delete_object)
    delete_collection = _awaitable(client.Client.delete_collection)

    watch = _wrapping(client.Client.watch, Watch)
    watch_key = _wrapping(client.Client.watch_key, Watch)
    watch_objects = _wrapping(client.Client.watch_objects, Watch)
    observe = _wrapping(client.Client.observe, Watch)
    mirror = _wrapping(client.Client.mirror, Mirror)
    mirror_objects = _wrapping(client.Client.mirror_objects, Mirror)
