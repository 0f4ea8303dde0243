"""One socket that speaks memcached's text protocol."""

import io
import os
import re
import socket
from dataclasses import dataclass

from ._errors import StoreError
from ._options import Address

LINE_LEN_MAX = 1024
VALUE_LEN_MAX = 1 << 30


@dataclass
class Reply:
    line: str
    value: bytes = b""
    #: Whether the command was sent before, and so may have run twice.
    is_repeated: bool = False

    @property
    def code(self) -> str:
        return self.line.partition(" ")[0]

    def expect(self, *codes: str) -> str:
        if self.code not in codes:
            raise StoreError(f"the session store replied {self.line!r}")
        return self.code

    def number(self, flag: str) -> int:
        """Returns the value of a meta flag."""
        match = re.search(rf" {flag}(-?[0-9]{{1,20}})(?: |$)", self.line)
        if not match:
            raise StoreError(f"the reply {self.line!r} lacks the flag {flag}")
        return int(match[1])


def storage_command(
    verb: str, key: str, flags: int, exptime: int, value: bytes, *cas: int
) -> bytes:
    line = " ".join(map(str, (verb, key, flags, exptime, len(value), *cas)))
    return line.encode() + b"\r\n" + value


def read_reply(stream: io.BufferedIOBase) -> Reply:
    """Raises `ConnectionError` unless a complete reply arrives."""
    line = stream.readline(LINE_LEN_MAX)
    if not line.endswith(b"\r\n"):
        raise ConnectionError("the connection ended, or is not to a memcached port")
    reply = Reply(line[:-2].decode("latin-1"))
    if reply.code == "VA":
        match = re.match(rb"VA (\d{1,10})[ \r]", line)
        if not match or (length := int(match[1])) > VALUE_LEN_MAX:
            raise ConnectionError(f"the reply {reply.line!r} has no valid length")
        reply.value = stream.read(length)
        if stream.read(2) != b"\r\n":
            raise ConnectionError("the connection ended within a value")
    return reply


class Connection:
    """Any exception leaves a connection unusable."""

    def __init__(self, address: Address, timeout_s: float) -> None:
        self.pid = os.getpid()
        if isinstance(address, str):
            self._socket = socket.socket(socket.AF_UNIX)
            self._socket.settimeout(timeout_s)
            try:
                self._socket.connect(address)
            except OSError:
                self._socket.close()
                raise
        else:
            self._socket = socket.create_connection(address, timeout_s)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._stream = self._socket.makefile("rb")

    def send(self, commands: tuple[bytes, ...], timeout_s: float) -> None:
        if self._socket.gettimeout() != timeout_s:
            self._socket.settimeout(timeout_s)
        self._socket.sendall(b"\r\n".join(commands) + b"\r\n")

    def receive(self) -> Reply:
        return read_reply(self._stream)

    def close(self) -> None:
        self._stream.close()
        self._socket.close()
