"""The status and the cookie of a failed request, which an engine cannot set."""

from django.conf import settings
from django.http import HttpRequest, HttpResponseBase
from django.utils.deprecation import MiddlewareMixin

from . import SessionStore


class UnavailableMiddleware(MiddlewareMixin):
    """Gives status 503 if the session could not be read, and sends the cookie of a changed ID.

    Django sends no cookie with a server error, although `cycle_key` has ended the old ID.
    """

    def process_response(
        self, request: HttpRequest, response: HttpResponseBase
    ) -> HttpResponseBase:
        session = getattr(request, "session", None)
        if response.status_code < 500 or not isinstance(session, SessionStore):
            return response
        if response.status_code == 500 and session.read_error:
            response.status_code = 503
        if session.rotated_key and session.rotated_key == session.session_key:
            response.set_cookie(
                settings.SESSION_COOKIE_NAME,
                session.rotated_key,
                max_age=None if session.get_expire_at_browser_close() else session.get_expiry_age(),
                domain=settings.SESSION_COOKIE_DOMAIN,
                path=settings.SESSION_COOKIE_PATH,
                secure=settings.SESSION_COOKIE_SECURE,
                httponly=settings.SESSION_COOKIE_HTTPONLY,
                samesite=settings.SESSION_COOKIE_SAMESITE,
            )
        return response
