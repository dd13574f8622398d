"""An HTTP proxy with a login, which can hold back, delay or drop what either side sends. Every tunnel leads to one master."""

import base64
import math
import queue
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress


class Proxy:
    def __init__(self, master_port: int) -> None:
        # Of the next tunnel.
        self.master_port = master_port
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://jane:secret@127.0.0.1:{self._listener.getsockname()[1]}"
        self.tunnels = 0
        self.relayed_bytes = 0
        # Bytes pass while these are set.
        self.requests = threading.Event()
        self.responses = threading.Event()
        self.requests.set()
        self.responses.set()
        # The seconds that the master's next bytes take.
        self.delay: Callable[[], float] = lambda: 0
        # It calls `silence` once, when it has relayed so many.
        self.silence_after_bytes = math.inf
        self._silenced_tunnels = 0
        threading.Thread(target=self._accept, daemon=True).start()

    def silence(self) -> None:
        """Drops what the master sends in the tunnels that are open. Later ones work."""
        self._silenced_tunnels = self.tunnels

    def _accept(self) -> None:
        while True:
            threading.Thread(target=self._tunnel, args=[self._listener.accept()[0]], daemon=True).start()

    def _tunnel(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", self.master_port)) as master:
            head = b""
            while not head.endswith(b"\r\n\r\n") and (byte := client.recv(1)):
                head += byte
            if head.startswith(b"CONNECT ") and base64.b64encode(b"jane:secret") in head:
                self.tunnels += 1
                number = self.tunnels
                for side in (client, master):
                    side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                threading.Thread(target=self._relay_requests, args=[client, master], daemon=True).start()
                self._relay_responses(master, client, number)

    def _relay_requests(self, client: socket.socket, master: socket.socket) -> None:
        with suppress(OSError):
            while data := client.recv(1 << 16):
                self.requests.wait()
                self.relayed_bytes += len(data)
                master.sendall(data)
            master.shutdown(socket.SHUT_WR)

    def _relay_responses(self, master: socket.socket, client: socket.socket, number: int) -> None:
        # The bytes, and when they are due. None are the end.
        line: queue.SimpleQueue[tuple[bytes, float]] = queue.SimpleQueue()

        def read() -> None:
            with suppress(OSError):
                while data := master.recv(1 << 16):
                    line.put((data, time.monotonic() + self.delay()))
            line.put((b"", 0))

        threading.Thread(target=read, daemon=True).start()
        for data, due in iter(line.get, (b"", 0)):
            time.sleep(max(due - time.monotonic(), 0))
            self.responses.wait()
            if self.relayed_bytes > self.silence_after_bytes:
                self.silence_after_bytes = math.inf
                self.silence()
            if number > self._silenced_tunnels:
                self.relayed_bytes += len(data)
                client.sendall(data)
        client.shutdown(socket.SHUT_WR)
