"""Reads `SESSION_RAFTCACHED`, and derives the keys of the `cache` engine from `CACHES`."""

import contextlib
import functools
import re
from collections.abc import Callable
from typing import Any, NamedTuple

from django.conf import settings
from django.contrib.sessions.backends.cache import KEY_PREFIX
from django.core.cache.backends.base import BaseCache
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed
from django.dispatch import receiver
from django.utils.module_loading import import_string

from .._client import Client
from .._options import ID_LEN_MAX, check_key

NAMES = ("ADDRESS", "PASSWORD", "PASSWORD_FILE", "PREFIX", "TIMEOUT", "USER")
MIDDLEWARE = "raftcached.django.middleware.UnavailableMiddleware"
SESSION_MIDDLEWARE = "django.contrib.sessions.middleware.SessionMiddleware"


class Configuration(NamedTuple):
    client: Client
    #: Turns a session ID into a key.
    make_key: Callable[[str], str]


@functools.cache
def configuration() -> Configuration:
    if _position(SESSION_MIDDLEWARE) < _position(MIDDLEWARE):
        raise ImproperlyConfigured(
            f"MIDDLEWARE must have {MIDDLEWARE!r} before SessionMiddleware, or else an outage "
            "during a change of the session's ID logs its user out"
        )
    given = getattr(settings, "SESSION_RAFTCACHED", {})
    if not isinstance(given, dict) or not given.keys() <= set(NAMES):
        raise ImproperlyConfigured(
            f"SESSION_RAFTCACHED must be a dict with no other keys than {', '.join(NAMES)}"
        )
    options = {name.lower(): value for name, value in given.items()}
    prefix = options.pop("prefix", None)
    make_key = _stock_keys() if prefix is None else lambda session_key: f"{prefix}{session_key}"
    try:
        check_key(make_key("x" * ID_LEN_MAX))
        return Configuration(Client(**options), make_key)
    except ValueError as error:
        raise ImproperlyConfigured(f"SESSION_RAFTCACHED: {error}") from None


@receiver(setting_changed)
def _forget(setting: str, **_: object) -> None:
    if setting in ("CACHES", "MIDDLEWARE", "SESSION_CACHE_ALIAS", "SESSION_RAFTCACHED"):
        configuration.cache_clear()


def _position(base: str) -> int:
    """The index of the first middleware that is `base` or a subclass, or else their number."""
    wanted = import_string(base)
    for index, name in enumerate(settings.MIDDLEWARE):
        # A worker or a command may lack a package that only the web server needs.
        with contextlib.suppress(ImportError):
            middleware = import_string(name)
            if isinstance(middleware, type) and issubclass(middleware, wanted):
                return index
    return len(settings.MIDDLEWARE)


def _stock_keys() -> Callable[[str], str]:
    parameters = settings.CACHES.get(settings.SESSION_CACHE_ALIAS)
    if parameters is None:
        raise ImproperlyConfigured(
            f"CACHES has no {settings.SESSION_CACHE_ALIAS!r}, from which the keys of sessions "
            "derive: restore it, or give SESSION_RAFTCACHED a PREFIX"
        )
    # The base class needs no client library, which a site may have removed.
    cache = BaseCache(parameters)
    database = _redis_database(parameters)
    start = f"~db{database}~" if database else ""
    return lambda session_key: start + cache.make_key(KEY_PREFIX + session_key)


def _redis_database(parameters: dict[str, Any]) -> int:
    """As in redis-py, the first URL's query counts before its path, and that before `OPTIONS`."""
    location = parameters.get("LOCATION") or ""
    url = str(re.split("[;,]", location)[0] if isinstance(location, str) else location[0])
    if not re.search("redis|valkey", parameters.get("BACKEND", ""), re.IGNORECASE):
        return 0
    match = re.search(r"[?&]db=(\d+)", url) or re.match(r"(?!unix)\w+://[^/]*/(\d+)", url)
    return int(match[1] if match else parameters.get("OPTIONS", {}).get("db", 0))
