"""The connection to one master: direct, or through a proxy."""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

import queue
import time
from contextlib import ExitStack, suppress
from typing import Any

import grpc

from .config import Config
from .proxy import environment_proxy

# How long the direct route is tried alone: the delay that RFC 8305 recommends.
HEAD_START_SECONDS = 0.25
# For a proxy's five round trips. A proxy that hangs delays the failover from a dead master by this much.
PROBE_SECONDS = 3.0
UNANSWERED = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED)
CHANNEL_OPTIONS = [
    ("grpc.max_receive_message_length", 64 << 20),
    # Pings close a silent connection, also one that the client has left.
    ("grpc.keepalive_time_ms", 5000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
    # A new channel makes a new connection, so that a load balancer can choose another master.
    ("grpc.use_local_subchannel_pool", 1),
]


class Channel:
    """It closes when the client has left it, and its last call has ended."""

    def __init__(self, config: Config, master: str, certificates: tuple[bytes | None, ...]) -> None:
        def through(proxy: str | None) -> Any:
            options: list[tuple[str, int | str]] = [*CHANNEL_OPTIONS]
            options.append(("grpc.http_proxy", proxy) if proxy else ("grpc.enable_http_proxy", 0))
            if config.server_name:
                options.append(("grpc.ssl_target_name_override", config.server_name))
            return grpc.secure_channel(master, grpc.ssl_channel_credentials(*certificates), options)

        self._routes = [through(config.proxy_url)]
        if not config.proxy_url and (fallback := environment_proxy(master)):
            self._routes.append(through(fallback))
        self._chosen = self._routes[0] if len(self._routes) == 1 else None
        self.certificates = certificates

    def route(self, timeout: float | None) -> Any:
        """gRPC's channel on which the master answered first, or else the direct one."""
        if self._chosen is None and (answered := self._race(min(timeout or PROBE_SECONDS, PROBE_SECONDS))):
            self._chosen = answered
        return self._chosen or self._routes[0]

    def close(self) -> None:
        for route in self._routes:
            route.close()

    def _race(self, timeout: float) -> Any:
        """The direct route has a head start, because a proxy that is set for the internet seldom leads to a private cluster."""
        deadline = time.monotonic() + timeout
        answered: queue.SimpleQueue[Any] = queue.SimpleQueue()

        def probe(route: Any) -> Any:
            call = route.unary_unary("/grpc.health.v1.Health/Check").future(b"", timeout=deadline - time.monotonic())
            call.add_done_callback(lambda done: answered.put(None if done.code() in UNANSWERED else route))
            return call

        direct, proxied = self._routes
        with ExitStack() as probes:
            probes.callback(probe(direct).cancel)
            has_direct_failed = False
            with suppress(queue.Empty):
                if answered.get(timeout=min(HEAD_START_SECONDS, timeout / 2)):
                    return direct
                has_direct_failed = True
            probes.callback(probe(proxied).cancel)
            return answered.get() or (None if has_direct_failed else answered.get())
