"""Session stores for Django (`raftcached.django`) and Flask (`raftcached.flask`)."""

from ._errors import SessionEndedError, StoreError

__all__ = ["SessionEndedError", "StoreError"]
