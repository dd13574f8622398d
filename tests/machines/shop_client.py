"""A customer outside the cluster: it reads and writes all the time, each time on a new TLS connection, and never retries."""

import contextlib
import http.client
import itertools
import re
import ssl
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from client import machine
from cluster import wait_for
from shop import LIMIT_S, SITE, Shop

HOST = "shop.example"
PERIOD_S = 0.15
# Shorter than a resolver's 5 s, so that a lost DNS query fails its request.
TIMEOUT_S = 4
# So many successes in a row, about 5 s of them, end an outage.
STREAK = 32


@dataclass
class Request:
    method: str
    address: str
    sent_at: float
    ended_at: float | None = None
    failure: str = ""


class ShopClient:
    """Half of the requests go to the pool's address. The others go to Traefik's node port, on addresses that never move."""

    def __init__(self, shop: Shop) -> None:
        self.machines = shop.machines
        self.lan = machine(shop.machines, "lan")
        self.tls = ssl.create_default_context(cadata=shop.type("cat tls.crt"))
        ports = shop.get("namespaces/ingress/services/traefik")["spec"]["ports"]
        self.node_port = next(it["nodePort"] for it in ports if it["port"] == 443)
        self.requests: list[Request] = []
        self.acknowledged = ["first"]
        # When the pool's address went to another machine.
        self.moves: list[float] = []
        # Machines that are off, or about to be.
        self.avoided: set[str] = set()
        self.sending = threading.Lock()

    def ask(self, method: str, address: str, path: str) -> tuple[int, str]:
        """The status is 0 when there is no response."""
        connection = http.client.HTTPConnection(HOST)
        stage = "connecting"
        try:
            socket = self.lan.connect(address, 443 if address == SITE else self.node_port, seconds=TIMEOUT_S)
            stage = "in the handshake"
            connection.sock = self.tls.wrap_socket(socket, server_hostname=HOST)
            stage = "after the handshake"
            connection.request(method, path)
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return 0, f"{type(error).__name__} {stage}"
        finally:
            connection.close()

    def send(self, request: Request) -> None:
        row = str(request.sent_at)
        status, text = self.ask(request.method, request.address, f"/orders/{row}" if request.method == "POST" else "/")
        if status != 200:
            request.failure = f"{status} {' '.join(text.split()):.150}"
        elif request.method == "POST":
            self.acknowledged.append(row)
        request.ended_at = time.monotonic()

    def holder(self) -> list[str]:
        """The MAC address that has the pool's address, if any."""
        table = Path(f"/proc/{self.machines.pid('machine-lan')}/net/arp").read_text()
        return re.findall(rf"^{SITE} +\S+ +\S+ +(\S+)", table, re.MULTILINE)

    def send_until(self, stop: threading.Event) -> None:
        holder = self.holder()
        for name, method, is_direct in itertools.cycle(itertools.product(self.machines.addresses, ("GET", "POST"), (False, True))):
            if stop.wait(PERIOD_S):
                return
            if (current := self.holder()) != holder:
                holder = current
                self.moves.append(time.monotonic())
            with self.sending:
                address = self.machines.addresses[name] if is_direct and name not in self.avoided else SITE
                request = Request(method, address, time.monotonic())
                self.requests.append(request)
            threading.Thread(target=self.send, args=[request]).start()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        stop = threading.Event()
        sender = threading.Thread(target=self.send_until, args=[stop])
        sender.start()
        try:
            yield
        finally:
            stop.set()
            sender.join()

    @contextlib.contextmanager
    def avoiding(self, *names: str) -> Iterator[None]:
        self.avoided = set(names)
        try:
            yield
        finally:
            self.avoided = set()

    @contextlib.contextmanager
    def between_requests(self) -> Iterator[None]:
        with self.sending:
            self.take_requests(0)
            yield

    def wait_until_served(self, streak: int = STREAK) -> None:
        first = len(self.requests)

        def is_served() -> bool:
            ended = list(itertools.takewhile(lambda it: it.ended_at, self.requests[first:]))
            return len(ended) >= streak and not any(it.failure for it in ended[-streak:])
        wait_for("requests to succeed", is_served, LIMIT_S, pause=0.5)

    def take_requests(self, first: int) -> list[Request]:
        """The requests from this index until now, once they have ended."""
        requests = self.requests[first:]
        wait_for("the requests to end", lambda: all(it.ended_at for it in requests))
        return requests

    def was_cut_by_a_move(self, request: Request) -> bool:
        """Whether its connection broke as its address moved. A move is noticed before the next request or the one after it."""
        is_broken = request.address == SITE and request.failure.startswith("0 ") and not request.failure.endswith("connecting")
        return is_broken and any(request.sent_at <= at <= (request.ended_at or at) + 2 * PERIOD_S for at in self.moves)

    def lost_rows(self) -> set[str]:
        expected = set(self.acknowledged)
        status, text = self.ask("GET", SITE, "/orders")
        if status != 200:
            raise RuntimeError(f"listing the orders: {status} {text}")
        return expected - set(text.split())
