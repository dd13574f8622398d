"""The connection to one master at a time, with failover and retries."""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

import os
import random
import sys
import threading
import time
import uuid
import weakref
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, symbol_database

from .cancellation import Cancellation
from .certificates import Certificates
from .channel import Channel
from .config import Config, ConfigError, read_token
from .errors import Cancelled, NotSent, OutcomeUnknown, TimedOut, UntrustedServer

if TYPE_CHECKING:
    from typing_extensions import Self  # noqa: UP035

T = TypeVar("T")
Code = grpc.StatusCode
# The first attempt leaves a silent master after this. It doubles when all masters were silent, so that slow calls end too.
ATTEMPT_SECONDS = 5.0
# The same for leases, which may last only 2 s, and for callers whose timeouts are shorter than an attempt.
SILENCE_SECONDS = 1.0
# A call for a lease has time for this many attempts: two silent masters of five, an election, and a success.
LEASE_ATTEMPTS = 4
LEASE_CALLS = {"Store/GrantLease", "Store/RenewLease", "Store/RevokeLease"}
# The longest pause between attempts: about an election.
PAUSE_SECONDS = 0.3
WRITES = {"Txn", "GrantLease", "RevokeLease", "Create", "Update", "Patch", "Delete", "DeleteCollection"}
# A master gives these before it looks up the id, so they say nothing about an earlier attempt.
INCONCLUSIVE = {Code.UNAUTHENTICATED, Code.PERMISSION_DENIED, Code.UNIMPLEMENTED, Code.INTERNAL}
# gRPC reports a certificate that it rejects only in the text of its error.
CERTIFICATE_FAILURES = ("CERTIFICATE_VERIFY_FAILED", "Hostname Verification Check failed", "is not in peer certificate")


@cache
def is_streaming(method: Any) -> bool:
    """In protobuf 4.21, a method's descriptor does not say so itself."""
    definition = descriptor_pb2.MethodDescriptorProto()
    method.CopyToProto(definition)
    return bool(definition.server_streaming)


def trailer(error: Any, name: str) -> Any:
    return dict(error.trailing_metadata() or ()).get(name)


def is_transient(error: Any) -> bool:
    if error.code() == Code.INTERNAL:
        # Without a reason it is a broken stream, not the API's answer.
        return trailer(error, "trireme-reason") is None
    is_throttled = trailer(error, "trireme-reason") == "TooManyRequests"
    return is_throttled or error.code() in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.UNKNOWN, Code.CANCELLED)


def is_untrusted(error: Any) -> bool:
    return error.code() == Code.UNAVAILABLE and any(text in error.details() for text in CERTIFICATE_FAILURES)


class Delivery:
    """How far the attempts of one call got, which decides its error."""

    def __init__(self, masters: int, is_write: bool = False) -> None:
        self._masters = masters
        self._is_write = is_write
        self._attempt_sent = threading.Event()
        self._rejected_certificates = 0
        self._connect_failure = "no connection in time"
        # Of the last attempt that was sent.
        self._sent_error: Any = None
        self.may_be_applied = False

    def begin_attempt(self) -> Any:
        """Returns empty credentials for the attempt. gRPC asks for them once it is connected, and before it sends anything."""
        sent = self._attempt_sent = threading.Event()

        if sys.version_info[:2] == (3, 12) and not threading.main_thread().is_alive():
            # gRPC asks in a new thread, which this Python may refuse to start while it exits.
            sent.set()
            return None

        def provide(_context: object, done: Callable[[tuple[()], None], None]) -> None:
            sent.set()
            done((), None)

        return grpc.metadata_call_credentials(provide)

    def record(self, error: Any) -> None:
        """Records a transient error. Raises UntrustedServer once each master had its turn: one bad certificate fails no call."""
        if self._attempt_sent.is_set():
            self._sent_error = error
            self._rejected_certificates = 0
            self.may_be_applied |= self._is_write and trailer(error, "trireme-applied") != "no"
        elif error.code() != Code.DEADLINE_EXCEEDED:
            self._connect_failure = error.details()
            self._rejected_certificates += is_untrusted(error)
            if self._rejected_certificates >= self._masters:
                raise UntrustedServer(f"check the CA and the server's name: {error.details()}") from error

    def give_up(self, request_id: str) -> NoReturn:
        error = self._sent_error
        if error is None:
            raise NotSent(f"no master could be reached: {self._connect_failure}")
        if self.may_be_applied:
            raise OutcomeUnknown(error.details(), request_id) from error
        if error.code() in (Code.DEADLINE_EXCEEDED, Code.CANCELLED):
            raise TimedOut(error.details()) from error
        raise error


class Connection:
    """Safe for threads. A call ends within `timeout` seconds, unless it has its own. A master's refusal is a grpc.RpcError."""

    def __init__(self, config: Config | None = None, timeout: float = 60.0) -> None:
        self._config = config or Config.from_environment()
        if not self._config.masters:
            raise ConfigError("masters must not be empty")
        self.timeout = timeout
        self._lock = threading.Lock()
        self._is_closed = False
        self._pid = os.getpid()
        self._certificates = Certificates(self._config)
        self._master = random.randrange(len(self._config.masters))
        self._open_channels: weakref.WeakSet[Channel] = weakref.WeakSet()
        self._channel = self._connect()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        # A forked child shares its parent's connection.
        if os.getpid() == self._pid:
            self.close()

    def close(self) -> None:
        """Ends all calls and watches."""
        with self._lock:
            self._is_closed = True
            for channel in self._open_channels:
                channel.close()

    def call(self, method: str, request: Any, request_id: str | None = None, *, timeout: float | None = None) -> Any:
        """Makes a call of Store or Objects, such as "Store/Txn". A stream is returned as a list. Writes get an id by default."""
        if request_id and not (request_id.isascii() and request_id.isprintable()):
            raise ValueError("a request id must be printable ASCII")
        try:
            return self._call(method, request, request_id, timeout=timeout)
        except (grpc.RpcError, OSError) as error:
            # An earlier call may have had the caller's id, and only a master can tell.
            if request_id and method.partition("/")[2] in WRITES and (isinstance(error, OSError) or is_transient(error)):
                raise OutcomeUnknown(str(error), request_id) from error
            raise

    def _call(self, method: str, request: Any, request_id: str | None, *, timeout: float | None = None) -> Any:
        timeout = self.timeout if timeout is None else timeout
        if timeout <= 0:
            raise TimedOut("the timeout passed before the call")

        is_write = method.partition("/")[2] in WRITES
        key = (request_id or uuid.uuid4().hex) if is_write else ""
        deadline = time.monotonic() + timeout
        limit = min(SILENCE_SECONDS, timeout / LEASE_ATTEMPTS) if method in LEASE_CALLS else ATTEMPT_SECONDS
        delivery = Delivery(len(self._config.masters), is_write)
        timeouts = 0
        while (begun := time.monotonic()) < deadline:
            channel = self._channel
            try:
                response, failure = self._attempt(channel, method, request, delivery, key, min(limit, deadline - begun))
            except (Cancelled, UntrustedServer, OSError) as error:
                if delivery.may_be_applied:
                    raise OutcomeUnknown(str(error), key) from error
                raise

            if failure is None:
                return response
            if self._renew_certificates(channel, failure):
                continue
            if delivery.may_be_applied and failure.code() in INCONCLUSIVE and not is_transient(failure):
                raise OutcomeUnknown(failure.details(), key) from failure
            if not is_transient(failure):
                raise failure
            if time.monotonic() >= deadline:
                self._note_silence(channel, begun)
            elif failure.code() == Code.DEADLINE_EXCEEDED and time.monotonic() - begun >= limit / 2:
                # This attempt has waited, so the next needs no pause.
                self._fail_over(channel)
                timeouts += 1
                limit *= 2 if timeouts % len(self._config.masters) == 0 else 1
            else:
                if failure.code() != Code.RESOURCE_EXHAUSTED:
                    self._fail_over(channel)
                time.sleep(max(0, min(random.uniform(0, PAUSE_SECONDS), deadline - time.monotonic())))
        delivery.give_up(key)

    def _attempt(self, channel: Channel, method: str, request: Any, delivery: Delivery, key: str | None, timeout: float) -> tuple[Any, Any]:
        """Returns the response or gRPC's error. Raises the errors of this process."""
        try:
            response = self._send(channel, method, request, delivery, key, timeout)
            if isinstance(response, grpc.Call):
                response = list(response)
        except Cancelled:
            raise
        except grpc.RpcError as error:
            if is_transient(error) and not self._renew_certificates(channel, error):
                delivery.record(error)
            return None, error
        channel.silent_since = None
        return response, None

    def _resume(self, method: str, request: Any, read: Callable[[Iterator[Any]], Iterator[T]], cancellation: Cancellation) -> Iterator[T]:
        """Opens a stream again whenever it ends, until it is cancelled. `read` keeps the position in the request."""
        delivery = Delivery(len(self._config.masters))
        while not cancellation.event.is_set():
            channel = self._channel
            try:
                stream = self._send(channel, method, request, delivery, None, None)
            except Cancelled:
                return
            try:
                with cancellation.register(stream.cancel), channel.abandoned.register(stream.cancel):
                    yield from read(stream)
            except grpc.RpcError as error:
                if self._renew_certificates(channel, error):
                    continue
                if not is_transient(error):
                    raise
                delivery.record(error)
            finally:
                stream.cancel()
            if not cancellation.event.is_set():
                self._fail_over(channel)
                cancellation.event.wait(random.uniform(0, PAUSE_SECONDS))

    def _send(self, channel: Channel, method: str, request: Any, delivery: Delivery, key: str | None, timeout: float | None) -> Any:
        descriptor = descriptor_pool.Default().FindMethodByName(f"trireme.v1.{method.replace('/', '.')}")
        encode = symbol_database.Default().GetSymbol(descriptor.input_type.full_name).SerializeToString
        decode = symbol_database.Default().GetSymbol(descriptor.output_type.full_name).FromString
        metadata = [("idempotency-key", key)] if key else []
        if token := self._config.token:
            metadata.append(("authorization", f"Bearer {read_token(token) if isinstance(token, Path) else token}"))
        try:
            begun = time.monotonic()
            route = channel.route(timeout)
            timeout = None if timeout is None else begun + timeout - time.monotonic()
            stub = route.unary_stream if is_streaming(descriptor) else route.unary_unary
            send = stub(f"/trireme.v1.{method}", encode, decode)
            return send(request, timeout=timeout, metadata=metadata, credentials=delivery.begin_attempt())
        except ValueError:
            if self._is_closed:
                raise Cancelled("the client is closed") from None
            raise

    def _connect(self) -> Channel:
        channel = Channel(self._config, self._config.masters[self._master % len(self._config.masters)], self._certificates.current())
        self._open_channels.add(channel)
        return channel

    def _renew_certificates(self, channel: Channel, error: Any) -> bool:
        """Leaves a channel that failed with certificates that were since renewed. gRPC itself reconnects with the old ones."""
        if (error.code() == Code.UNAUTHENTICATED or is_untrusted(error)) and channel.certificates != self._certificates.current():
            self._fail_over(channel)
            return True
        return False

    def _note_silence(self, channel: Channel, since: float) -> None:
        """A caller's timeout counts against a master only if that answers no other call either."""
        since = channel.silent_since = channel.silent_since or since
        if time.monotonic() - since >= SILENCE_SECONDS:
            self._fail_over(channel)

    def _fail_over(self, failed: Channel) -> None:
        with self._lock:
            if self._channel is failed and not self._is_closed:
                self._master += 1
                self._channel = self._connect()
        failed.abandoned.cancel()
