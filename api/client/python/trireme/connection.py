"""The connection to one master at a time, with failover and retries."""
# mypy: disable-error-code="import-untyped, import-not-found"

import random
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Self, TypeVar

import grpc
from google.protobuf import descriptor_pool, message_factory

from .config import Config, ConfigError

T = TypeVar("T")
Code = grpc.StatusCode
# The first attempt leaves a silent master after this. Each timeout doubles it, so that slow calls end too.
ATTEMPT_SECONDS = 5.0
# The longest pause between attempts: about an election.
PAUSE_SECONDS = 0.3
CHANNEL_OPTIONS = [
    ("grpc.max_receive_message_length", 64 << 20),
    # Pings find a silent master under a watch.
    ("grpc.keepalive_time_ms", 5000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
    # A new channel makes a new connection, so that a load balancer can choose another master.
    ("grpc.use_local_subchannel_pool", 1),
]
WRITES = {"Txn", "GrantLease", "RevokeLease", "Create", "Update", "Patch", "Delete", "DeleteCollection"}
# A master gives these before it looks up the id, so they say nothing about an earlier attempt.
INCONCLUSIVE = {Code.UNAUTHENTICATED, Code.PERMISSION_DENIED, Code.UNIMPLEMENTED, Code.INTERNAL}


class OutcomeUnknown(Exception):
    """A write may have been applied. Unless `request_id` is None, send it again with that id to learn the outcome."""

    def __init__(self, details: str, request_id: str | None) -> None:
        super().__init__(f"the write may have been applied: {details}")
        self.request_id = request_id


def trailer(error: Any, name: str) -> Any:
    return dict(error.trailing_metadata() or ()).get(name)


def is_transient(error: Any) -> bool:
    if error.code() == Code.INTERNAL:
        # Without a reason it is a broken stream, not the API's answer.
        return trailer(error, "trireme-reason") is None
    is_throttled = trailer(error, "trireme-reason") == "TooManyRequests"
    return is_throttled or error.code() in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.UNKNOWN, Code.CANCELLED)


class Connection:
    """Safe for threads. A call ends within `timeout` seconds; a master's refusal is a grpc.RpcError."""

    def __init__(self, config: Config | None = None, timeout: float = 60.0) -> None:
        self._config = config or Config.from_environment()
        if not self._config.masters:
            raise ConfigError("masters must not be empty")
        self._timeout = timeout
        self._lock = threading.Lock()
        self._is_closed = False
        self._master = random.randrange(len(self._config.masters))
        self._channel = self._connect()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            self._channel.close()

    def call(self, method: str, request: Any, request_id: str | None = None) -> Any:
        """Makes a call of Store or Objects, such as "Store/Txn". A stream is returned as a list. Writes get an id by default."""
        is_write = method.partition("/")[2] in WRITES
        key = (request_id or uuid.uuid4().hex) if is_write else None
        deadline = time.monotonic() + self._timeout
        limit = ATTEMPT_SECONDS
        may_be_applied = False
        while True:
            channel = self._channel
            try:
                response = self._send(channel, method, request, key, min(limit, deadline - time.monotonic()))
                return list(response) if isinstance(response, grpc.Call) else response
            except grpc.RpcError as error:
                if error.code() == Code.UNIMPLEMENTED and key and not request_id and not may_be_applied:
                    # The cluster has masters of an earlier release.
                    key = None
                    limit = self._timeout
                    continue
                if is_transient(error):
                    may_be_applied |= is_write and trailer(error, "trireme-applied") != "no"
                    limit *= 2 if error.code() == Code.DEADLINE_EXCEEDED else 1
                    self._fail_over(channel)
                    if time.monotonic() < deadline and (key or not may_be_applied):
                        continue
                if may_be_applied and (is_transient(error) or error.code() in INCONCLUSIVE):
                    raise OutcomeUnknown(error.details(), key) from error
                raise

    def _resume(self, method: str, request: Any, read: Callable[[Iterator[Any]], Iterator[T]]) -> Iterator[T]:
        """Opens a stream again whenever it ends. `read` keeps the position in the request."""
        while True:
            channel = self._channel
            stream = self._send(channel, method, request, None, None)
            try:
                yield from read(stream)
            except grpc.RpcError as error:
                if not is_transient(error):
                    raise
            finally:
                stream.cancel()
            self._fail_over(channel)

    def _send(self, channel: Any, method: str, request: Any, key: str | None, timeout: float | None) -> Any:
        descriptor = descriptor_pool.Default().FindMethodByName(f"trireme.v1.{method.replace('/', '.')}")
        encode = message_factory.GetMessageClass(descriptor.input_type).SerializeToString
        decode = message_factory.GetMessageClass(descriptor.output_type).FromString
        send = (channel.unary_stream if descriptor.server_streaming else channel.unary_unary)(f"/trireme.v1.{method}", encode, decode)
        metadata = [("idempotency-key", key)] if key else []
        if token := self._config.token:
            metadata.append(("authorization", f"Bearer {token.read_text().strip() if isinstance(token, Path) else token}"))
        # Masters of earlier releases would ignore the id, but they refuse gzip.
        return send(request, timeout=timeout, metadata=metadata, compression=grpc.Compression.Gzip if key else None)

    def _connect(self) -> Any:
        config = self._config
        credentials = grpc.ssl_channel_credentials(config.ca, config.key, config.certificate)
        return grpc.secure_channel(config.masters[self._master % len(config.masters)], credentials, CHANNEL_OPTIONS)

    def _fail_over(self, failed: Any) -> None:
        with self._lock:
            if self._channel is failed and not self._is_closed:
                # The old channel closes when its last call has ended.
                self._master += 1
                self._channel = self._connect()
        time.sleep(random.uniform(0, PAUSE_SECONDS))
