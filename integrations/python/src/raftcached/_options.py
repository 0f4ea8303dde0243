"""Validates the settings. No message contains a password."""

import os
import pathlib
import re

DEFAULT_ADDRESS = "127.0.0.1:11211"
DEFAULT_TIMEOUT_S = 3.0
ID_LEN_MAX = 128

Address = str | tuple[str, int]


def parse_address(text: object) -> Address:
    """Returns the path of a Unix socket, or a host and a port."""
    if isinstance(text, str):
        if match := re.fullmatch(r"unix://(/[^\0]+)", text):
            return match[1]
        host = r"((?:[\w-]{1,63}\.)*[\w-]{1,63}\.?)|\[([\da-fA-F:.]+)\]"
        match = re.fullmatch(rf"(?:{host})(?::(\d{{1,5}}))?", text, re.ASCII)
        if match and 0 < (port := int(match[3] or 11211)) < 65536:
            return match[1] or match[2], port
    shown = "" if re.search("[@=]", repr(text)) else f" {text!r}"
    raise ValueError(f"the address{shown} is not one HOST:PORT or unix:///PATH: name the agent")


def parse_timeout(seconds: object) -> float:
    if not isinstance(seconds, int | float) or not 0 < seconds <= 3600:
        raise ValueError(f"the timeout is {seconds!r}: give seconds above 0, and up to 3600")
    return seconds


def read_credentials(
    user: str | None, password: str | None, file: str | os.PathLike[str] | None
) -> bytes | None:
    """Returns the value of the login command: the name, a space and the password."""
    if file is None:
        if user is None and password is None:
            return None
        if not (user and password):
            raise ValueError("give both a user and a password")
        return f"{user} {password}".encode()
    if user or password:
        raise ValueError("give either a password file, or a user and a password")
    try:
        content = pathlib.Path(file).read_bytes()
    except OSError as error:
        raise ValueError(f"cannot read the password file {file}: {error.strerror}") from None
    match = re.match(rb"(?:\xef\xbb\xbf)?([^:\r\n]+):([^\r\n]+)", content)
    if not match:
        raise ValueError(f"the password file {file} must begin with a line NAME:PASSWORD")
    return match[1] + b" " + match[2]


def check_key(key: str) -> str:
    """Returns `key` if a command can carry it."""
    if not re.fullmatch(rb"[^\x00-\x20\x7f]{1,250}", key.encode()):
        raise ValueError(
            f"the key prefix must have at most {250 - ID_LEN_MAX} bytes, and no spaces or "
            f"control characters, but a key begins with {key[:40]!r}"
        )
    return key
