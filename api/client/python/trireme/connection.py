"""The connection to one master at a time, with failover and retries. It sends what call.py decides."""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

import os
import queue
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, symbol_database

from .call import Attempt, Call, Code, Delivery, is_throttled, is_transient, is_untrusted, is_write, pause_seconds
from .cancellation import Cancellation, of_thread
from .config import Config, ConfigError, read_token
from .errors import Cancelled, OutcomeUnknown, TimedOut, UntrustedServer
from .failover import Link
from .transport import ThreadTransport, can_start_threads, can_use_grpc, start_thread

if TYPE_CHECKING:
    from typing_extensions import Self  # noqa: UP035

T = TypeVar("T")
# An attempt that has ended, with its response and its error.
Outcome = tuple[Attempt, Any, Any]


def descriptor_of(method: str) -> Any:
    return descriptor_pool.Default().FindMethodByName(f"trireme.v1.{method.replace('/', '.')}")


@cache
def is_streaming(method: Any) -> bool:
    """In protobuf 4.21, a method's descriptor does not say so itself."""
    definition = descriptor_pb2.MethodDescriptorProto()
    method.CopyToProto(definition)
    return bool(definition.server_streaming)


def report_sending(attempt: Attempt) -> Any:
    """Empty credentials for an attempt. gRPC asks for them once it is connected, and before it sends anything."""
    if not can_start_threads():
        # gRPC asks in a new thread.
        attempt.was_sent = True
        return None

    def provide(_context: object, done: Callable[[tuple[()], None], None]) -> None:
        attempt.was_sent = True
        done((), None)

    return grpc.metadata_call_credentials(provide)


def outcome_of(attempt: Attempt, result: Callable[[], Any]) -> Outcome:
    try:
        return attempt, result(), None
    except grpc.RpcError as error:
        return attempt, None, error
    except grpc.FutureCancelledError:
        return attempt, None, TimedOut("it has not answered")


class Connection:
    """Safe for threads. A call ends within `timeout` seconds, unless it has its own. A master's refusal is a grpc.RpcError."""

    def __init__(self, config: Config | None = None, timeout: float = 60.0) -> None:
        self._config = config or Config.from_environment()
        if not self._config.masters:
            raise ConfigError("masters must not be empty")
        self.timeout = timeout
        self._pid = os.getpid()
        self._transport = ThreadTransport(self._config)
        self._lock = self._transport.lock
        self._failover = self._transport.failover

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        # A forked child shares its parent's connection.
        if os.getpid() == self._pid:
            self.close()

    def close(self) -> None:
        """Ends all calls and watches."""
        self._transport.close()

    def has_master(self) -> bool:
        """False once calls or watches have found no master with a leader for 2 s, and until one serves again.

        A client that is not used does not find out.
        """
        return self._failover.has_master

    def wait_for_outage(self, timeout: float | None = None) -> bool:
        """Waits until `has_master` is false, and checks the master meanwhile. False after the timeout or `close`."""
        return self._transport.wait_until_has_master(False, timeout)

    def wait_for_master(self, timeout: float | None = None) -> bool:
        """Waits until `has_master` is true, and searches for a master meanwhile. False after the timeout or `close`."""
        return self._transport.wait_until_has_master(True, timeout)

    def call(self, method: str, request: Any, request_id: str | None = None, *, timeout: float | None = None) -> Any:
        """Makes a call of Store or Objects, such as "Store/Txn". A stream is returned as a list. Writes get an id by default."""
        if request_id and not (request_id.isascii() and request_id.isprintable()):
            raise ValueError("a request id must be printable ASCII")
        try:
            return self._call(method, request, request_id, timeout=timeout)
        except (grpc.RpcError, OSError) as error:
            # An earlier call may have had the caller's id, and only a master can tell.
            if request_id and is_write(method, request) and (isinstance(error, OSError) or is_transient(error)):
                raise OutcomeUnknown(str(error), request_id) from error
            raise

    def _call(self, method: str, request: Any, request_id: str | None, *, timeout: float | None = None) -> Any:
        timeout = self.timeout if timeout is None else timeout
        if timeout <= 0:
            raise TimedOut("the timeout passed before the call")

        key = (request_id or uuid.uuid4().hex) if is_write(method, request) else ""
        size = request.ByteSize()
        with self._lock:
            call = Call(self._failover, time.monotonic(), method, key, size, timeout)
        try:
            return self._run(call, partial(self._start, method, request, key))
        except (Cancelled, UntrustedServer, OSError) as error:
            if call.may_be_applied():
                raise OutcomeUnknown(str(error), key) from error
            raise

    def _run(self, call: Call, start: Callable[[Attempt, float, Callable[[Outcome], None]], Callable[[], object]]) -> Any:
        # None only wakes this thread.
        outcomes: queue.SimpleQueue[Outcome | None] = queue.SimpleQueue()
        cancels: dict[Attempt, Callable[[], object]] = {}
        cancellation = of_thread()
        wake = partial(outcomes.put, None)
        try:
            with self._transport.waking(wake), cancellation.register(wake):
                while not cancellation.event.is_set():
                    with self._lock:
                        now = time.monotonic()
                        attempt = call.next_attempt(now)
                        abandoned = call.abandoned(now)
                    if abandoned:
                        cancels[abandoned]()
                    if attempt:
                        try:
                            cancels[attempt] = start(attempt, call.deadline - now, outcomes.put)
                        except BaseException:
                            call.forget(attempt)
                            raise

                    with suppress(queue.Empty):
                        if outcome := outcomes.get(timeout=max(call.next_wake(now) - time.monotonic(), 0)):
                            del cancels[outcome[0]]
                            if self._is_success(call, outcome):
                                return outcome[1]
                raise Cancelled("its task was cancelled")
        finally:
            for cancel in cancels.values():
                cancel()

    def _is_success(self, call: Call, outcome: Outcome) -> bool:
        """Raises the call's error if the outcome ends it with one."""
        attempt, _, error = outcome
        with self._lock:
            if error is None:
                call.win(time.monotonic(), attempt)
            elif self._renew_certificates(attempt.link, error):
                call.forget(attempt)
            else:
                call.fail(time.monotonic(), attempt, error)
        return error is None

    def _start(
        self, method: str, request: Any, key: str, attempt: Attempt, timeout: float, report: Callable[[Outcome], None]
    ) -> Callable[[], object]:
        """Sends an attempt, and returns the function that cancels it. Raises the errors of this process."""
        try:
            response = self._send(method, request, attempt, key, timeout)
        except Cancelled:
            raise
        except grpc.RpcError as error:
            report((attempt, None, error))
            return lambda: None

        if not can_start_threads():
            report(outcome_of(attempt, lambda: list(response) if isinstance(response, grpc.Call) else response))
            return lambda: None
        if is_streaming(descriptor_of(method)):
            start_thread("list", lambda: report(outcome_of(attempt, lambda: self._read_pages(attempt.link, response))))
        else:
            response.add_done_callback(lambda done: report(outcome_of(attempt, done.result)))
        return partial(response.cancel)

    def _read_pages(self, link: Link, stream: Iterator[Any]) -> list[Any]:
        """Each page ends a silence: on a slow link, the sign of life waits behind them."""
        pages = []
        for page in stream:
            pages.append(page)
            with self._lock:
                self._failover.record_answer(time.monotonic(), link, [])
        return pages

    def _resume(self, method: str, request: Any, read: Callable[[Iterator[Any]], Iterator[T]], cancellation: Cancellation) -> Iterator[T]:
        """Opens a stream again whenever it ends, until it is cancelled. `read` keeps the position in the request."""
        delivery = Delivery(len(self._config.masters))
        while not cancellation.event.is_set():
            attempt = Attempt(self._failover.current, time.monotonic())
            try:
                stream = self._send(method, request, attempt, "", None)
            except Cancelled:
                return
            failure = None
            try:
                with cancellation.register(stream.cancel), self._transport.supervising(attempt.link, partial(stream.cancel)):
                    yield from read(stream)
            except grpc.RpcError as error:
                if self._renew_certificates(attempt.link, error):
                    continue
                if not is_transient(error):
                    raise
                failure = error
                delivery.record(attempt, error)
                delivery.check_trust()
            finally:
                if can_use_grpc():
                    stream.cancel()

            # A stream that the client has cancelled has another master to go to.
            was_left = failure is not None and failure.code() == Code.CANCELLED and attempt.link is not self._failover.current
            if not cancellation.event.is_set() and not was_left:
                if failure is None or not is_throttled(failure):
                    self._fail_over(attempt.link, "the stream has ended" if failure is None else failure.details())
                cancellation.event.wait(pause_seconds())

    def _send(self, method: str, request: Any, attempt: Attempt, key: str, timeout: float | None) -> Any:
        """Returns a stream, or the future of a response; the response itself while no thread can start."""
        descriptor = descriptor_of(method)
        encode = symbol_database.Default().GetSymbol(descriptor.input_type.full_name).SerializeToString
        decode = symbol_database.Default().GetSymbol(descriptor.output_type.full_name).FromString
        metadata = [("idempotency-key", key)] if key else []
        if key and attempt.is_repetition:
            metadata.append(("trireme-repetition", "1"))
        if token := self._config.token:
            metadata.append(("authorization", f"Bearer {read_token(token) if isinstance(token, Path) else token}"))
        try:
            begun = time.monotonic()
            route = attempt.link.channel.route(timeout)
            timeout = None if timeout is None else begun + timeout - time.monotonic()
            if is_streaming(descriptor):
                send = route.unary_stream(f"/trireme.v1.{method}", encode, decode)
            else:
                stub = route.unary_unary(f"/trireme.v1.{method}", encode, decode)
                send = stub.future if can_start_threads() else stub
            return send(request, timeout=timeout, metadata=metadata, credentials=report_sending(attempt))
        except ValueError:
            if self._transport.is_closed:
                raise Cancelled("the client is closed") from None
            raise

    def _renew_certificates(self, link: Link, error: Any) -> bool:
        """Leaves a channel that failed with certificates that were since renewed. gRPC itself reconnects with the old ones."""
        is_refused = error.code() == Code.UNAUTHENTICATED or is_untrusted(error)
        if is_refused and link.channel.certificates != self._transport.certificates.current():
            self._fail_over(link, "the certificates were renewed")
            return True
        return False

    def _fail_over(self, failed: Link, reason: str) -> None:
        with self._lock:
            self._failover.fail_over(time.monotonic(), failed, reason)
