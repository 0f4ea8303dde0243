"""A pool of connections, with retries."""

import collections
import contextlib
import os
import time
from collections.abc import Iterator

from . import _options
from ._connection import Connection, Reply, storage_command
from ._errors import StoreError

OUTCOME_UNKNOWN = "SERVER_ERROR timed out, outcome unknown"
RETRY_PAUSE_S = 0.05
IDLE_COUNT_MAX = 64
#: In an outage, only one call in this period gets the full timeout, so that workers stay free.
OUTAGE_PERIOD_S = 5.0
OUTAGE_TIMEOUT_S = 0.25


class Client:
    """Threads may share a client, and a forked process may go on using it."""

    def __init__(
        self,
        address: str = _options.DEFAULT_ADDRESS,
        user: str | None = None,
        password: str | None = None,
        password_file: str | os.PathLike[str] | None = None,
        timeout: float = _options.DEFAULT_TIMEOUT_S,
    ) -> None:
        self._name = address
        self._address = _options.parse_address(address)
        self._credentials = _options.read_credentials(user, password, password_file)
        self._timeout_s = _options.parse_timeout(timeout)
        # A deque needs no lock, which a fork could copy while another thread holds it.
        self._idle: collections.deque[Connection] = collections.deque()
        self._outage_until: float | None = None

    def run(self, *commands: bytes) -> list[Reply]:
        """Sends a pipeline, and repeats the commands that get no definite reply.

        No attempt begins after the timeout, and each wait of an attempt ends at the timeout.
        Raises `StoreError` for an error reply too.
        """
        began = time.monotonic()
        timeout_s = self._timeout_s
        if (outage_until := self._outage_until) is not None:
            if began < outage_until:
                timeout_s = min(timeout_s, OUTAGE_TIMEOUT_S)
            else:
                self._outage_until = began + OUTAGE_PERIOD_S
        try:
            replies = self._run_until_known(commands, began + timeout_s, timeout_s)
        except StoreError:
            now = time.monotonic()
            if timeout_s == self._timeout_s and now - began > OUTAGE_TIMEOUT_S:
                self._outage_until = now + OUTAGE_PERIOD_S
            raise
        self._outage_until = None
        return replies

    def close(self) -> None:
        """Closes the idle connections."""
        with contextlib.suppress(IndexError):
            while True:
                self._idle.pop().close()

    def _run_until_known(
        self, commands: tuple[bytes, ...], deadline: float, timeout_s: float
    ) -> list[Reply]:
        replies: list[Reply] = []
        send_count = 0
        while True:
            try:
                with self._connection(timeout_s) as connection:
                    send_count += 1
                    connection.send(commands[len(replies) :], timeout_s)
                    while len(replies) < len(commands):
                        reply = self._receive(connection)
                        reply.is_repeated = send_count > 1
                        replies.append(reply)
                return replies
            except OSError as error:
                # After a restart of the agent, the other connections are broken too.
                self.close()
                if time.monotonic() + RETRY_PAUSE_S >= deadline:
                    raise StoreError(f"the session store {self._name} failed: {error}") from error
                time.sleep(RETRY_PAUSE_S)

    def _receive(self, connection: Connection) -> Reply:
        reply = connection.receive()
        if reply.line == OUTCOME_UNKNOWN:
            raise TimeoutError(reply.line)
        if reply.code.endswith("ERROR"):
            raise StoreError(f"the session store {self._name} replied {reply.line!r}")
        return reply

    @contextlib.contextmanager
    def _connection(self, timeout_s: float) -> Iterator[Connection]:
        """Lends a connection. An exception closes it, because replies may still be unread."""
        idle = self._take_idle()
        connection = idle or Connection(self._address, timeout_s)
        try:
            if not idle and self._credentials:
                # With the exptime -1, a server that needs no password keeps none as an item.
                login = storage_command("set", "raftcached:login", 0, -1, self._credentials)
                connection.send((login,), timeout_s)
                self._receive(connection)
            yield connection
        except BaseException:
            connection.close()
            raise
        if len(self._idle) < IDLE_COUNT_MAX:
            self._idle.append(connection)
        else:
            connection.close()

    def _take_idle(self) -> Connection | None:
        with contextlib.suppress(IndexError):
            # Two processes on one socket would receive each other's sessions.
            while (connection := self._idle.pop()).pid != os.getpid():
                connection.close()
            return connection
        return None
