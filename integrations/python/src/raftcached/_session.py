"""Loads, saves, rotates and deletes one session, for both frameworks."""

import logging

from . import _rotations
from ._client import Client
from ._entries import Codec, Entries
from ._errors import SessionEndedError, StoreError
from ._item import Item
from ._lifetime import Lifetime

#: Each conflict means that another request of the same user has saved meanwhile.
CONFLICT_COUNT_MAX = 100
TOO_MANY_CONFLICTS = "too many requests change the session at the same time"

logger = logging.getLogger("raftcached")


class StoredSession:
    """An item is created with `add` and changed with `cas`, so a deleted session never returns.

    Methods raise `StoreError` if the store fails.
    """

    def __init__(self, client: Client, key: str, codec: Codec, flags: int = 0) -> None:
        """`flags` are those of a new item."""
        self.item = Item(client, key, flags)
        self.codec = codec
        self._client = client

    def load(self) -> Entries | None:
        """An undecodable item counts as a miss, so that its user is not stuck on an error page."""
        value = self.item.read()
        try:
            return None if value is None else Entries(self.codec.decode(value), value)
        except ValueError as error:
            logger.warning("session not decodable, so its user gets a new one: %s", error)
            return None

    def create(self, entries: Entries, lifetime: Lifetime) -> bool:
        """Returns false if the key is taken."""
        value = self.codec.encode(entries.peek())
        is_stored = self.item.add(value, lifetime)
        if is_stored:
            entries.note_stored(value)
        return is_stored

    def update(self, entries: Entries, lifetime: Lifetime) -> None:
        """Raises `SessionEndedError` if the item no longer exists."""
        for _ in range(CONFLICT_COUNT_MAX):
            if self.item.cas_unique is None:
                self.item.read()
            if not self._rebase(entries):
                raise SessionEndedError("the session has ended during this request")
            value = self.codec.encode(entries.peek())
            if self.item.replace(value, lifetime):
                entries.note_stored(value)
                return
        raise StoreError(TOO_MANY_CONFLICTS)

    def rotate(self, key: str, entries: Entries, lifetime: Lifetime) -> None:
        """Stores the session under the new `key`, and only then deletes the old item.

        If another request has rotated the session to the same outline, as in a double click, both
        succeed. Any other end of the old item raises `SessionEndedError`, because a new ID must
        not carry a session past its logout.

        Once the old item may be deleted, `item` is the new one, even after a `StoreError`. The
        browser then needs the new ID.
        """
        heir, is_moved = Item(self._client, key, self.item.flags), False
        try:
            self._move_to(heir, entries, lifetime)
            is_moved = True
        finally:
            if heir.value is not None and (is_moved or self.item.may_be_deleted):
                self.item = heir
                entries.note_stored(heir.value)

    def delete(self) -> None:
        """Raises `SessionEndedError` if the loaded session lives on under another ID."""
        was_loaded, self.item.value, self.item.cas_unique = self.item.value is not None, None, None
        if not _rotations.end(self._client, self.item.key) and was_loaded:
            raise SessionEndedError("another request has changed the session's ID: log out again")

    def _move_to(self, heir: Item, entries: Entries, lifetime: Lifetime) -> None:
        old, outline = self.item, _rotations.outline(entries.peek())
        _rotations.mark(self._client, old.key, heir.key, outline)
        # This request's own marker proves something only once the item is known to outlive it.
        ignored_key = heir.key
        for _ in range(CONFLICT_COUNT_MAX):
            old.read()
            exists = self._rebase(entries)
            if not exists and _rotations.follow(self._client, old.key, ignored_key) != outline:
                heir.value = None
                _rotations.end(self._client, heir.key)
                raise SessionEndedError("the session has ended before its ID could change")
            ignored_key = ""
            # After a lost reply to the deletion, the heir exists, and may be the only copy.
            if not old.may_be_deleted and not heir.add(self.codec.encode(entries.peek()), lifetime):
                raise StoreError("the new session ID is taken")
            if not exists or old.delete_if_unchanged():
                return
            if not old.may_be_deleted and heir.read() is not None:
                heir.delete_if_unchanged()
        raise StoreError(TOO_MANY_CONFLICTS)

    def _rebase(self, entries: Entries) -> bool:
        """Brings `entries` up to the item as it was last read, and returns whether it existed."""
        if self.item.value is None:
            return False
        try:
            entries.rebase(self.codec, self.item.value)
        except ValueError as error:
            raise StoreError("another request has stored an undecodable session") from error
        return True
