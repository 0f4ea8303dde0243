"""Applications that write and read all the time, and judge each reply."""

import ctypes
import random
import socket
import threading
import time
from collections.abc import Callable

CLONE_NEWNET = 0x40000000
KEYS = 20
# This timeout exceeds the time after which a node replies with an error.
REPLY_S = 5
# The clients of one machine must leave time for its nodes.
PAUSE_S = 0.004
PROXY_LAG_S = 1

Endpoint = tuple[str, int]


class Standstill(threading.Thread):
    """Measures the longest time for which this process was not scheduled."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.longest_s = 0.0
        self.start()

    def run(self) -> None:
        while True:
            slept = time.monotonic()
            time.sleep(PAUSE_S)
            self.longest_s = max(self.longest_s, time.monotonic() - slept - PAUSE_S)


def enter(namespace: str) -> None:
    """Moves the calling thread to a network namespace."""
    with open(f"/run/netns/{namespace}", "rb") as file:
        if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")


class Proxy:
    """Passes on the endpoints of a service late, as kube-proxy does."""

    def __init__(self, endpoints: Callable[[], list[Endpoint]]) -> None:
        self.current = endpoints
        self.seen: dict[Endpoint, float] = {}

    def endpoints(self) -> list[Endpoint]:
        now = time.monotonic()
        self.seen |= dict.fromkeys(self.current(), now)
        return [each for each, seen in self.seen.items() if now - seen < PROXY_LAG_S]


class Client(threading.Thread):
    """Writes rising numbers to keys of its own.

    A read must return the last acknowledged number, or one whose write had an unknown outcome.
    """

    def __init__(
        self,
        name: str,
        endpoints: Callable[[], list[Endpoint]],
        inside: str | None = None,
        *,
        is_persistent: bool = True,
    ) -> None:
        """`inside` is the network namespace in which the client runs."""
        super().__init__(name=name, daemon=True)
        self.endpoints = endpoints
        self.inside = inside
        self.is_persistent = is_persistent
        self.stopped = threading.Event()
        self.connection: socket.socket | None = None
        self.acknowledged: dict[str, int] = {}
        self.unknown: dict[str, set[int]] = {}
        self.replies = 0
        self.errors: list[str] = []
        self.lost: list[str] = []
        self.longest_s = 0.0

    def run(self) -> None:
        if self.inside:
            enter(self.inside)
        number = 0
        answered = time.monotonic()
        while not self.stopped.wait(PAUSE_S):
            number += 1
            key = f"{self.name}:{random.randrange(KEYS)}"
            try:
                if number % 2:
                    self.write(key, number)
                else:
                    self.read(key)
            except OSError as error:
                self.errors.append(f"{key}: {error}")
                self.disconnect()
            else:
                now = time.monotonic()
                self.longest_s = max(self.longest_s, now - answered)
                answered = now
                self.replies += 1
                if not self.is_persistent:
                    self.disconnect()
        self.disconnect()

    def write(self, key: str, number: int) -> None:
        value = str(number).encode().ljust(200)
        unknown = self.unknown.setdefault(key, set())
        unknown.add(number)
        self.store(key, value)
        unknown.discard(number)
        self.acknowledged[key] = number

    def store(self, key: str, value: bytes) -> None:
        reply = self.ask(b"set %s 0 0 %d\r\n%s\r\n" % (key.encode(), len(value), value), b"\r\n")
        if reply != b"STORED\r\n":
            raise OSError(reply.decode(errors="replace"))

    def fetch(self, key: str) -> bytes | None:
        reply = self.ask(b"get %s\r\n" % key.encode(), b"END\r\n")
        if not reply.endswith(b"END\r\n"):
            raise OSError(reply.decode())
        return reply.split(b"\r\n")[1] if reply.startswith(b"VALUE") else None

    def read(self, key: str) -> None:
        value = self.fetch(key)
        found = None if value is None else int(value)
        expected = self.acknowledged.get(key)
        if found != expected and found not in self.unknown.get(key, set()):
            self.lost.append(f"{key}: {found} instead of {expected}")

    def read_all(self, endpoint: Endpoint) -> None:
        """Reads each key once from one endpoint; for the thread that has stopped the client."""
        self.connection = self.connect(endpoint)
        for key in self.acknowledged:
            self.read(key)
        self.disconnect()

    def connect(self, endpoint: Endpoint) -> socket.socket:
        return socket.create_connection(endpoint, REPLY_S)

    def connected(self) -> socket.socket:
        if self.connection is None:
            endpoints = self.endpoints()
            if not endpoints:
                raise OSError("the service has no endpoint")
            self.connection = self.connect(random.choice(endpoints))
        return self.connection

    def ask(self, request: bytes, end: bytes) -> bytes:
        """Sends a request, and reads until `end` or an error."""
        connection = self.connected()
        connection.sendall(request)
        reply = b""
        while not reply.endswith(end) and not (b"ERROR" in reply and reply.endswith(b"\r\n")):
            received = connection.recv(1 << 16)
            if not received:
                raise OSError("disconnected")
            reply += received
        return reply

    def disconnect(self) -> None:
        if self.connection:
            self.connection.close()
        self.connection = None

    def stop(self) -> None:
        self.stopped.set()
        self.join()
