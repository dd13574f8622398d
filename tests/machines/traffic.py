"""Clients and servers of this process, with sockets in the network namespaces of machines and pods."""

import contextlib
import ctypes
import socket
import struct
import threading
from socket import AF_INET, AF_INET6, SOCK_DGRAM, SOCK_STREAM

CLONE_NEWNET = 0x40000000
libc = ctypes.CDLL(None, use_errno=True)


def enter(namespace):
    if libc.setns(namespace.fileno(), CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")


def forever(step):
    """Repeats a step in a thread, whatever becomes of single connections."""
    def loop():
        while True:
            with contextlib.suppress(ConnectionError):
                step()
    threading.Thread(target=loop, daemon=True).start()


class Host:
    """A machine or a pod."""

    def __init__(self, name, namespace, addresses):
        self.name, self.namespace, self.addresses, self.ip = name, namespace, addresses, addresses[0]

    def socket(self, address, kind=SOCK_STREAM):
        with open("/proc/thread-self/ns/net") as home, open(self.namespace) as there:
            enter(there)
            try:
                return socket.socket(AF_INET6 if ":" in address else AF_INET, kind)
            finally:
                enter(home)

    def connect(self, address, port, kind=SOCK_STREAM, seconds=5):
        client = self.socket(address, kind)
        client.settimeout(seconds)
        if kind == SOCK_STREAM:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.connect((address, port))
        return client

    def has(self, address):
        """A namespace that has no address yet lets a socket bind to any, so this asks for the route."""
        with contextlib.suppress(OSError), self.socket(address, SOCK_DGRAM) as probe:
            probe.connect((address, 9))
            return probe.getsockname()[0] == address

    def serve(self, port, name=None):
        """Tells each client, by TCP and UDP, this server's name and the client's address."""
        def greeting(client):
            return f"{name or self.name} {client[0].removeprefix('::ffff:')}".encode()

        def accept():
            connection, client = listener.accept()
            with connection:
                connection.sendall(greeting(client))

        listener = self.socket("::")
        listener.bind(("::", port))
        listener.listen(128)
        forever(accept)
        self.serve_udp(port, lambda _, client: greeting(client))

    def serve_udp(self, port, answer):
        def receive():
            question, client = server.recvfrom(65535)
            server.sendto(answer(question, client), client)

        server = self.socket("::", SOCK_DGRAM)
        server.bind(("::", port))
        forever(receive)

    def call(self, address, port, kind=SOCK_STREAM, seconds=1.5):
        """The name of the server that answers, or why none does; and the address that the server sees."""
        try:
            with self.connect(address, port, kind, seconds) as client:
                if kind == SOCK_STREAM:
                    # A kernel has taken the connection, but the server is a thread that may have to wait for a processor.
                    client.settimeout(max(seconds, 10))
                return greet(client)
        except OSError as error:
            return failure(error)

    def get(self, address, port, host="test"):
        """The response to an HTTP request on a new connection, or why there is none."""
        try:
            with self.connect(address, port) as client:
                client.sendall(f"GET / HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
                return client.makefile().read()
        except OSError as error:
            return repr(error)


def greet(client):
    try:
        if client.type == SOCK_DGRAM:
            client.send(b"?")
        # A proxy accepts a connection before it knows whether a server does.
        return tuple(client.recv(100).decode().split()) or ("closed", None)
    except OSError as error:
        return failure(error)


def failure(error):
    return "refused" if isinstance(error, ConnectionRefusedError) else "dropped", None


def dns_answer(question, address):
    """The response with one A record to a DNS query."""
    asked = question[12:question.index(0, 12) + 5]
    record = struct.pack("!HHHIH", 0xC00C, 1, 1, 60, 4) + socket.inet_aton(address)
    return question[:2] + struct.pack("!5H", 0x8180, 1, 1, 0, 0) + asked + record
