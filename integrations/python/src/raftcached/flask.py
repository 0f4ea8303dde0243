"""Flask's session interface, with the keys, values and settings of Flask-Session 0.8."""

import contextlib
import os
import re
import secrets
from datetime import UTC, datetime, timedelta
from typing import Any

import flask.sessions
import itsdangerous
from flask import Flask, Request, Response
from werkzeug.exceptions import InternalServerError, ServiceUnavailable

from . import _options
from ._client import Client
from ._entries import Entries
from ._errors import SessionEndedError, StoreError
from ._lifetime import Lifetime
from ._msgspec import MsgspecCodec
from ._session import StoredSession, logger

__all__ = ["Session", "SessionInterface", "SessionUnavailable"]

_ID = re.compile(rf"[A-Za-z0-9_-]{{1,{_options.ID_LEN_MAX}}}")
#: A session with less time than this is refreshed when it is read, so that it outlasts the page.
_PAGE_MAX_S = 300


class SessionUnavailable(ServiceUnavailable, StoreError):
    """The first use of a session that could not be read raises this, which gives status 503."""

    description = "Your session is not available at the moment. Please try again."


class Session(Entries, flask.sessions.SessionMixin):
    """The object behind `flask.session`. `sid` is its ID."""

    def __init__(self, sid: str, entries: Entries, stored: StoredSession | None = None) -> None:
        super().__init__(entries.peek(), entries.base)
        self.sid = sid
        self.new = stored is None
        self.modified = self.accessed = False
        self._stored = stored
        self._read_error: StoreError | None = None
        self._has_raised = self._has_failed_to_save = False

    def __bool__(self) -> bool:
        return bool(self.keys() - {"_permanent"})

    def update(self, *arguments: Any, **entries: Any) -> None:
        super().update(*arguments, **entries)
        # Applications call this method without arguments after a change in place.
        self.modified = True

    def clear(self) -> None:
        is_permanent = self.permanent
        super().clear()
        self.permanent = is_permanent
        self.base = None

    def _note_use(self, *names: Any) -> None:
        super()._note_use(*names)
        self.accessed = True
        if self._read_error and not self._has_raised:
            # Later uses see an empty session, so that the application's error page works.
            self._has_raised = True
            raise SessionUnavailable from self._read_error

    def _note_write(self, name: Any) -> None:
        super()._note_write(name)
        self.modified = True


class SessionInterface(flask.sessions.SessionInterface):
    """Stores sessions in raftcached. Assign an instance to `app.session_interface`.

    Raises `ValueError` for an invalid argument. `prefix` replaces `SESSION_KEY_PREFIX`.
    """

    def __init__(
        self,
        address: str = _options.DEFAULT_ADDRESS,
        *,
        prefix: str | None = None,
        user: str | None = None,
        password: str | None = None,
        password_file: str | os.PathLike[str] | None = None,
        timeout: float = _options.DEFAULT_TIMEOUT_S,
    ) -> None:
        self._client = Client(address, user, password, password_file, timeout)
        self._prefix = prefix
        _options.check_key((prefix or "") + "x" * _options.ID_LEN_MAX)

    def open_session(self, app: Flask, request: Request) -> Session:
        read_error = None
        if sid := self._read_cookie(app, request):
            stored = self._stored(app, sid)
            try:
                entries = stored.load()
            except StoreError as error:
                logger.error("session not read, so a page that uses it fails: %s", error)
                entries, read_error = None, error
            if entries is not None:
                lifetime = _lifetime(app)
                is_old = stored.item.remaining_s < min(lifetime.seconds / 2, _PAGE_MAX_S)
                if is_old and app.config["SESSION_REFRESH_EACH_REQUEST"]:
                    _refresh(stored, lifetime)
                return Session(sid, entries, stored)
        data = {"_permanent": True} if app.config.get("SESSION_PERMANENT", True) else {}
        session = Session(_new_id(app), Entries(data))
        session._read_error = read_error
        return session

    def regenerate(self, session: flask.sessions.SessionMixin) -> None:
        """Gives the session a new ID, as a login should. The old ID ends with the save."""
        assert isinstance(session, Session)
        session._note_write("_permanent")
        session.sid = _new_id(flask.current_app)

    def save_session(
        self, app: Flask, session: flask.sessions.SessionMixin, response: Response
    ) -> None:
        assert isinstance(session, Session)
        if session.accessed:
            response.vary.add("Cookie")
        if session._has_raised:
            # The application may have swallowed the exception, and taken its user for a guest.
            _fail(response, SessionUnavailable())
        # After an exception, Flask calls this method again for the error page.
        if session._read_error or session._has_failed_to_save:
            return
        session._has_failed_to_save = True
        if _is_over(session):
            self._delete(app, session, response)
        elif self._save(app, session, response) and self.should_set_cookie(app, session):
            self._set_cookie(app, session, response)
        session._has_failed_to_save = False

    def _save(self, app: Flask, session: Session, response: Response) -> bool:
        """Returns whether the item was written or refreshed, which proves that it exists.

        Only then may the cookie be sent, because it could replace that of a newer login.
        """
        stored, lifetime = session._stored, _lifetime(app)
        if stored is None:
            stored = self._stored(app, session.sid)
            if not stored.create(session, lifetime):
                raise StoreError("the new session ID is taken")
            session._stored = stored
        elif stored.item.key != (key := self._key(app, session.sid)):
            try:
                stored.rotate(key, session, lifetime)
            except StoreError:
                if stored.item.key != key:
                    raise
                # The browser needs the new ID. A propagated exception would lose its cookie.
                logger.exception("the session has a new ID, but the old one may not have ended")
                _fail(response, InternalServerError())
        elif not (session.modified or app.config["SESSION_REFRESH_EACH_REQUEST"]):
            return False
        elif session.is_changed(stored.codec):
            try:
                stored.update(session, lifetime)
            except SessionEndedError:
                return False
        else:
            return lifetime.needs_refresh(stored.item.remaining_s) and _refresh(stored, lifetime)
        return True

    def _delete(self, app: Flask, session: Session, response: Response) -> None:
        if session._stored and session.modified:
            session._stored.delete()
            response.delete_cookie(self.get_cookie_name(app), **self._cookie_attributes(app))

    def _set_cookie(self, app: Flask, session: Session, response: Response) -> None:
        signer = _signer(app)
        # The cookie gets the item's slack, because it is renewed only with the item.
        expires = datetime.now(UTC) + timedelta(seconds=_lifetime(app).ttl)
        response.set_cookie(
            self.get_cookie_name(app),
            signer.sign(session.sid).decode() if signer else session.sid,
            expires=expires if session.permanent else None,
            **self._cookie_attributes(app),
        )
        response.vary.add("Cookie")

    def _cookie_attributes(self, app: Flask) -> dict[str, Any]:
        # Flask knows partitioned cookies from 3.1 on.
        partitioned = {"partitioned": True} if app.config.get("SESSION_COOKIE_PARTITIONED") else {}
        return {
            "domain": self.get_cookie_domain(app),
            "path": self.get_cookie_path(app),
            "secure": self.get_cookie_secure(app),
            "httponly": self.get_cookie_httponly(app),
            "samesite": self.get_cookie_samesite(app),
            **partitioned,
        }

    def _read_cookie(self, app: Flask, request: Request) -> str | None:
        sid = request.cookies.get(self.get_cookie_name(app), "")
        if signer := _signer(app):
            try:
                sid = signer.unsign(sid).decode("latin-1")
            except itsdangerous.BadSignature:
                return None
        return sid if _ID.fullmatch(sid) else None

    def _key(self, app: Flask, sid: str) -> str:
        prefix = self._prefix
        if prefix is None:
            prefix = app.config.get("SESSION_KEY_PREFIX", "session:")
        _options.check_key(prefix + "x" * _options.ID_LEN_MAX)
        return prefix + sid

    def _stored(self, app: Flask, sid: str) -> StoredSession:
        codec = MsgspecCodec(app.config.get("SESSION_SERIALIZATION_FORMAT", "msgpack"))
        return StoredSession(self._client, self._key(app, sid), codec)


def _is_over(session: Session) -> bool:
    """Whether the session is empty. Showing its last flashed message is no logout, though."""
    if session.peek().keys() - {"_permanent"}:
        return False
    return session.base is None or session._written != {"_flashes"}


def _refresh(stored: StoredSession, lifetime: Lifetime) -> bool:
    with contextlib.suppress(StoreError):
        return stored.item.touch(lifetime)
    return False


def _fail(response: Response, error: InternalServerError | ServiceUnavailable) -> None:
    """Keeps the application's error page, and replaces any other page."""
    if response.status_code < 500:
        response.close()
        response.headers.clear()
        response.mimetype = "text/plain"
        response.set_data(error.description)
    response.status_code = error.code


def _lifetime(app: Flask) -> Lifetime:
    # Flask-Session on memcached takes 0 for no expiry.
    return Lifetime(int(app.permanent_session_lifetime.total_seconds()) or 10 * 365 * 86400)


def _new_id(app: Flask) -> str:
    length = app.config.get("SESSION_ID_LENGTH", 32)
    if not _ID.fullmatch(sid := secrets.token_urlsafe(length)):
        raise ValueError(f"SESSION_ID_LENGTH is {length}: give at most 96 bytes")
    return sid


def _signer(app: Flask) -> itsdangerous.Signer | None:
    if not app.config.get("SESSION_USE_SIGNER"):
        return None
    if not app.secret_key:
        raise ValueError("SESSION_USE_SIGNER needs a SECRET_KEY")
    return itsdangerous.Signer(app.secret_key, salt="flask-session", key_derivation="hmac")
