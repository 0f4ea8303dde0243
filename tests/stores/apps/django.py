"""A Django site whose pages count clicks."""

import socket

import django.core.wsgi
from django.conf import settings
from django.http import HttpResponse
from django.urls import path

# PAGE settings
# REDIS_PAGE redis


def click(request):
    request.session["clicks"] = request.session.get("clicks", 0) + 1
    if "lifetime" in request.COOKIES:
        request.session.set_expiry(int(request.COOKIES["lifetime"]))
    return read(request)


def read(request):
    clicks = request.session.get("clicks")
    if "backend" in request.COOKIES:
        with socket.create_connection(("127.0.0.1", int(request.COOKIES["backend"]))) as backend:
            backend.recv(1)
    return HttpResponse(str(clicks))


def login(request):
    # What django.contrib.auth.login does to the session.
    request.session.cycle_key()
    return click(request)


def logout(request):
    request.session.flush()
    return HttpResponse()


urlpatterns = [path("", click), path("read", read), path("login", login), path("logout", logout)]
settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"], SECRET_KEY="for tests", ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    CACHES=CACHES, **{name: value for name, value in globals().items() if name.startswith("SESSION_")})
application = django.core.wsgi.get_wsgi_application()
