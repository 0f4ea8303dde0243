"""The application of ../README.md in Django. Its server's directory has `settings.py`."""

import os
from typing import Any

import steps
from django.contrib import messages
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, HttpResponseRedirect, JsonResponse, StreamingHttpResponse
from django.urls import path


def shop(request: Any) -> Any:
    session, plan = request.session, request.GET["do"]
    own = {
        "rotate": session.cycle_key,
        "logout": session.flush,
        "flash": lambda text: messages.info(request, text),
        "flashed": lambda: next((str(each) for each in messages.get_messages(request)), None),
        "coupon": lambda: session.update({"coupon": steps.Coupon()}),
    }
    shown = steps.run(plan, session, request.COOKIES, own)
    if plan.endswith("stream"):
        return StreamingHttpResponse(steps.stream(request.COOKIES["backend"]))
    return HttpResponseRedirect("/") if plan.endswith("redirect") else JsonResponse(shown)


urlpatterns = [path("", shop), path("plain", lambda _: HttpResponse())]
os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
app = get_wsgi_application()
