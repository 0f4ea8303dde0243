"""Django's session engine, with the keys and values of its `cache` engine."""

import contextlib
import re
from collections.abc import Iterator
from typing import Any

from asgiref.sync import sync_to_async
from django.contrib.sessions.backends.base import (
    VALID_KEY_CHARS,
    CreateError,
    SessionBase,
    UpdateError,
)
from django.contrib.sessions.exceptions import SessionInterrupted
from django.core.signals import got_request_exception
from django.dispatch import receiver
from django.http import HttpRequest
from django.utils.crypto import get_random_string

from .._entries import Entries
from .._errors import SessionEndedError, StoreError
from .._lifetime import Lifetime
from .._options import ID_LEN_MAX
from .._session import StoredSession, logger
from ._pickle import PICKLE_FLAG, PickleCodec
from ._settings import configuration

__all__ = ["SessionStore"]

# Without an underscore, no cookie can name an item of `cached_db`, whose prefix extends ours.
_ID = re.compile(rf"[A-Za-z0-9-]{{8,{ID_LEN_MAX}}}")


class SessionStore(SessionBase):
    """Raises `StoreError` if the store fails, so that the request fails and keeps its cookie.

    The asynchronous methods of `SessionBase` run these methods in the request's thread.
    """

    _session_key: str | None
    _session_cache: dict[str, Any]

    def __init__(self, session_key: str | None = None) -> None:
        super().__init__(session_key)
        # With wrong settings, a health check should fail too, although it uses no session.
        configuration()
        #: Why the session could not be read. This request does not try again.
        self.read_error: StoreError | None = None
        #: The ID that `cycle_key` has moved the session to. The browser needs it even after a 500.
        self.rotated_key: str | None = None
        self._is_for_error_page = False
        self._own: StoredSession | None = None

    def load(self) -> dict[str, Any]:
        if self.read_error:
            if self._is_for_error_page:
                return {}
            raise self.read_error
        try:
            entries = self._stored(self.session_key).load() if self.session_key else None
        except StoreError as error:
            self.read_error = error
            raise
        if entries is None:
            self._session_key = None
            return {}
        return entries

    def exists(self, session_key: str | None) -> bool:
        return bool(
            session_key and _ID.fullmatch(session_key) and self._stored(session_key).item.exists()
        )

    def create(self) -> None:
        session_key = _new_id()
        self._create(session_key)
        self._session_key = session_key
        self.modified = True

    def save(self, must_create: bool = False) -> None:
        session_key = self.session_key
        if session_key is None:
            return self.create()
        if must_create:
            return self._create(session_key)
        entries, stored, lifetime = self._entries(), self._stored(session_key), self._lifetime()
        if self.session_key is None:
            raise UpdateError
        if entries.is_changed(stored.codec):
            try:
                stored.update(entries, lifetime)
            except SessionEndedError as error:
                raise UpdateError from error
        elif _has_ended(stored, lifetime):
            raise UpdateError

    def delete(self, session_key: str | None = None) -> None:
        if session_key is None:
            session_key = self.session_key
        if session_key and _ID.fullmatch(session_key):
            with _interrupting():
                self._stored(session_key).delete()

    def cycle_key(self) -> None:
        entries = self._entries()
        if self.session_key is None:
            return self.create()
        session_key, stored = _new_id(), self._stored(self.session_key)
        key = configuration().make_key(session_key)
        try:
            with _interrupting():
                stored.rotate(key, entries, self._lifetime())
        finally:
            if stored.item.key == key:
                self._session_key = self.rotated_key = session_key
                self.modified = True

    async def acycle_key(self) -> None:
        await sync_to_async(self.cycle_key)()

    @classmethod
    def clear_expired(cls) -> None:
        """Does nothing, because items expire by themselves."""

    def _validate_session_key(self, key: str | None) -> bool:
        return bool(key and _ID.fullmatch(key))

    def _create(self, session_key: str) -> None:
        stored = self._own = _stored_session(configuration().make_key(session_key))
        if not stored.create(self._entries(no_load=True), self._lifetime()):
            raise CreateError

    def _entries(self, no_load: bool = False) -> Entries:
        if self.read_error:
            raise self.read_error
        data = self._get_session(no_load)  # type: ignore[attr-defined]
        # `SessionBase` uses a plain `dict` for a new or cleared session.
        entries = self._session_cache = data if isinstance(data, Entries) else Entries(data)
        return entries

    def _lifetime(self) -> Lifetime:
        is_date = not isinstance(self.get("_session_expiry") or 0, int | float)
        return Lifetime(int(self.get_expiry_age()), has_slack=not is_date)

    def _stored(self, session_key: str) -> StoredSession:
        key = configuration().make_key(session_key)
        if self._own and self._own.item.key == key:
            return self._own
        stored = _stored_session(key)
        if session_key == self.session_key:
            self._own = stored
        return stored


def _stored_session(key: str) -> StoredSession:
    return StoredSession(configuration().client, key, PickleCodec(), PICKLE_FLAG)


def _new_id() -> str:
    return get_random_string(32, VALID_KEY_CHARS)


def _has_ended(stored: StoredSession, lifetime: Lifetime) -> bool:
    """Refreshes an unchanged session if that is due.

    The store is asked in any case, because Django sends the cookie after each save, and the cookie
    of an ended session could replace that of a newer login.
    """
    item = stored.item
    try:
        is_due = lifetime.needs_refresh(item.remaining_s)
        return not (item.touch(lifetime) if is_due else item.exists())
    except StoreError as error:
        logger.warning("unchanged session not refreshed: %s", error)
        return False


@contextlib.contextmanager
def _interrupting() -> Iterator[None]:
    try:
        yield
    except SessionEndedError as error:
        raise SessionInterrupted(str(error)) from error


@receiver(got_request_exception)
def _allow_error_page(request: HttpRequest | None = None, **_: object) -> None:
    """Lets `handler500` see an unreadable session as empty. Django saves nothing after a 500."""
    session = getattr(request, "session", None)
    if isinstance(session, SessionStore):
        session._is_for_error_page = True
