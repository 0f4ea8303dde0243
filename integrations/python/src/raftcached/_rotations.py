"""Short-lived markers that tell a change of the ID from a logout, because both delete the item.

Only a request that has already read the item acts on them, so they give an old cookie nothing.
They consist of digests, and so reveal neither data nor an ID. A missing marker means a logout.

    raftcached:moved:OLD   the digest of the new key
    raftcached:alive:NEW   the outline of the entries that the new key began with
"""

import hashlib
from typing import Any

from ._client import Client
from ._connection import storage_command
from ._entries import is_cleared

MOVED = "raftcached:moved:"
ALIVE = "raftcached:alive:"
TTL_S = 60
CHAIN_LEN_MAX = 16


def outline(data: dict[Any, Any]) -> bytes:
    """Digests the names of the entries, in which a login and a logout differ."""
    names = sorted(repr(name) for name in data if not is_cleared(data, name))
    return _digest(" ".join(names)).encode()


def mark(client: Client, old_key: str, key: str, new_outline: bytes) -> None:
    """Announces a rotation. Of two simultaneous ones, the first one counts."""
    client.run(
        storage_command("add", ALIVE + _digest(key), 0, TTL_S, new_outline),
        storage_command("add", MOVED + _digest(old_key), 0, TTL_S, _digest(key).encode()),
    )


def follow(client: Client, key: str, ignored_key: str = "") -> bytes | None:
    """Returns the outline with which the session of `key` lives on under another ID, if it does."""
    name = _digest(key)
    for _ in range(CHAIN_LEN_MAX):
        moved, alive = client.run(f"mg {MOVED}{name} v".encode(), f"mg {ALIVE}{name} v".encode())
        if moved.expect("VA", "EN") == "EN" or not moved.value.isalnum():
            is_other = name not in (_digest(key), _digest(ignored_key))
            return alive.value if is_other and alive.expect("VA", "EN") == "VA" else None
        name = moved.value.decode()
    return None


def end(client: Client, key: str) -> bool:
    """Deletes an item with its markers. Returns false if a rotation has deleted it before."""
    name = _digest(key)
    commands = f"md {MOVED}{name}", f"md {ALIVE}{name}", f"md {key}"
    was_moved, _, was_there = (
        reply.expect("HD", "NF") == "HD" for reply in client.run(*map(str.encode, commands))
    )
    return was_there or not was_moved


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:32]
