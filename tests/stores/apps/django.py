"""A Django site whose pages count clicks."""

import django.core.wsgi
from django.conf import settings
from django.http import HttpResponse
from django.urls import path

SESSION_CACHE_ALIAS = "default"
# PAGE settings
# REDIS_PAGE redis


def click(request):
    request.session["clicks"] = request.session.get("clicks", 0) + 1
    if "lifetime" in request.COOKIES:
        request.session.set_expiry(int(request.COOKIES["lifetime"]))
    return read(request)


def read(request):
    return HttpResponse(str(request.session.get("clicks")))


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
    SESSION_ENGINE=SESSION_ENGINE, CACHES=CACHES, SESSION_CACHE_ALIAS=SESSION_CACHE_ALIAS,
    SESSION_SAVE_EVERY_REQUEST=SESSION_SAVE_EVERY_REQUEST)
application = django.core.wsgi.get_wsgi_application()
