"""The system checks, which run if `INSTALLED_APPS` has `raftcached.django`."""

from django.apps import AppConfig
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured

from ._settings import configuration


def check_sessions(**_: object) -> list[checks.CheckMessage]:
    if settings.SESSION_ENGINE == "django.contrib.sessions.backends.cached_db":
        message = (
            "The session engine cached_db ignores a failed write to its cache. raftcached keeps "
            "its items through an outage, and would then serve the old session."
        )
        hint = 'Set SESSION_ENGINE to "raftcached.django", or to the engine db.'
        return [checks.Error(message, hint=hint, id="raftcached.E001")]
    try:
        configuration()
    except ImproperlyConfigured as error:
        return [checks.Error(str(error), id="raftcached.E002")]
    return []


class RaftcachedConfig(AppConfig):
    name = "raftcached.django"
    label = "raftcached"

    def ready(self) -> None:
        checks.register(check_sessions)
