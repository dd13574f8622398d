"""An HTTP proxy with a login, which can hold back what either side sends. Every tunnel leads to one master."""

import base64
import socket
import threading
from contextlib import suppress


class Proxy:
    def __init__(self, master_port: int) -> None:
        self._master = ("127.0.0.1", master_port)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://jane:secret@127.0.0.1:{self._listener.getsockname()[1]}"
        self.tunnels = 0
        self.relayed_bytes = 0
        # Bytes pass while these are set.
        self.requests = threading.Event()
        self.responses = threading.Event()
        self.requests.set()
        self.responses.set()
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        while True:
            threading.Thread(target=self._tunnel, args=[self._listener.accept()[0]], daemon=True).start()

    def _tunnel(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(self._master) as master:
            head = b""
            while not head.endswith(b"\r\n\r\n") and (byte := client.recv(1)):
                head += byte
            if head.startswith(b"CONNECT ") and base64.b64encode(b"jane:secret") in head:
                self.tunnels += 1
                client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                threading.Thread(target=self._relay, args=[client, master, self.requests], daemon=True).start()
                self._relay(master, client, self.responses)

    def _relay(self, source: socket.socket, target: socket.socket, gate: threading.Event) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                gate.wait()
                self.relayed_bytes += len(data)
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)
