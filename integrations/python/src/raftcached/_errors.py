"""The exceptions of both session stores."""


class StoreError(Exception):
    """A session could not be read, saved or deleted. The session may still exist."""


class SessionEndedError(Exception):
    """Another request has ended the session, or changed its ID, since this request read it."""
