"""The status of a request whose session could not be read, which an engine cannot set."""

from django.http import HttpRequest, HttpResponseBase
from django.utils.deprecation import MiddlewareMixin


class UnavailableMiddleware(MiddlewareMixin):
    """Turns the status 500 of such a request into 503."""

    def process_response(
        self, request: HttpRequest, response: HttpResponseBase
    ) -> HttpResponseBase:
        session = getattr(request, "session", None)
        if response.status_code == 500 and getattr(session, "read_error", None):
            response.status_code = 503
        return response
