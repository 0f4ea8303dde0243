"""The conditional commands for one item."""

import math
import time

from ._client import Client
from ._connection import storage_command
from ._errors import StoreError
from ._lifetime import Lifetime


class Item:
    """One request's view of an item. Only the store's "not found" counts as a miss.

    Only the first read counts as a use, and the others have the flag `u`. Otherwise, the nodes
    would protect a crawler's sessions as if their users had come back.
    """

    def __init__(self, client: Client, key: str, flags: int) -> None:
        self.key = key
        self.flags = flags
        #: The value that this request last read or wrote.
        self.value: bytes | None = None
        #: Unknown after a write, because `add` and `cas` do not return it.
        self.cas_unique: int | None = None
        #: Whether this request has deleted the item, or has lost the reply that would tell.
        self.may_be_deleted = False
        self._client = client
        self._expiry = 0.0

    @property
    def remaining_s(self) -> float:
        return self._expiry - time.monotonic()

    def read(self) -> bytes | None:
        again = "" if self.value is None else " u"
        (reply,) = self._client.run(f"mg {self.key} v c t f{again}".encode())
        if reply.expect("VA", "EN") == "EN":
            self.value = self.cas_unique = None
            return None
        self.value, self.cas_unique, self.flags = reply.value, reply.number("c"), reply.number("f")
        ttl = reply.number("t")
        # The store rounds the TTL up.
        self._expiry = math.inf if ttl < 0 else time.monotonic() + ttl - 1
        return self.value

    def exists(self) -> bool:
        return self._client.run(f"mg {self.key} u".encode())[0].expect("HD", "EN") == "HD"

    def touch(self, lifetime: Lifetime) -> bool:
        """Sets the TTL, and returns whether the item exists."""
        (reply,) = self._client.run(f"mg {self.key} T{lifetime.exptime}".encode())
        return reply.expect("HD", "EN") == "HD"

    def add(self, value: bytes, lifetime: Lifetime) -> bool:
        """Stores `value` only if the item is absent."""
        return self._write("add", value, lifetime)

    def replace(self, value: bytes, lifetime: Lifetime) -> bool:
        """Stores `value` only if the item is unchanged since it was read."""
        return self.cas_unique is not None and self._write("cas", value, lifetime, self.cas_unique)

    def delete_if_unchanged(self) -> bool:
        self.may_be_deleted = True
        (reply,) = self._client.run(f"md {self.key} C{self.cas_unique}".encode())
        code = reply.expect("HD", "NF", "EX")
        self.may_be_deleted = code == "HD" or (code == "NF" and reply.is_repeated)
        return code == "HD"

    def _write(self, verb: str, value: bytes, lifetime: Lifetime, *cas: int) -> bool:
        # An oversized `set` or `ms` would delete the item, which `add` and `cas` keep.
        command = storage_command(verb, self.key, self.flags, lifetime.exptime, value, *cas)
        self.cas_unique = None
        (reply,) = self._client.run(command)
        if reply.expect("STORED", "NOT_STORED", "EXISTS", "NOT_FOUND") == "STORED":
            self.value, self._expiry = value, time.monotonic() + lifetime.ttl
            return True
        if not reply.is_repeated or self.read() is None:
            return False
        if self.value != value:
            # If the first attempt was stored, another one would undo the newer change.
            raise StoreError("a reply was lost, and another request has changed the session")
        return True
