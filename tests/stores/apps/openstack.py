"""A service of OpenStack that counts clicks, and a Keystone that confirms each token once.

So whoever has a token that the cache has forgotten is refused.
"""

import configparser
import http.cookies
import json
import os
import pathlib
import uuid
from collections.abc import Iterable
from wsgiref.types import StartResponse, WSGIEnvironment

from keystonemiddleware import auth_token

HERE = pathlib.Path(__file__).parent
URL = f"http://127.0.0.1:{os.environ['PORT']}/v3"
DOMAIN = {"id": "default", "name": "Default"}
ENDPOINTS = [{"id": way, "interface": way, "url": URL} for way in ("public", "internal", "admin")]
TOKEN = {
    "token": {
        "methods": ["password"],
        "issued_at": "2026-01-01T00:00:00.000000Z",
        "expires_at": "2099-01-01T00:00:00.000000Z",
        "user": {"id": "user", "name": "user", "domain": DOMAIN},
        "project": {"id": "project", "name": "project", "domain": DOMAIN},
        "roles": [{"id": "member", "name": "member"}],
        "catalog": [
            {"id": "identity", "name": "keystone", "type": "identity", "endpoints": ENDPOINTS}
        ],
    }
}


def keystone(environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
    if environ["PATH_INFO"] == "/v3":
        reply = {
            "version": {"id": "v3.14", "status": "stable", "links": [{"rel": "self", "href": URL}]}
        }
        return answer(start_response, "200 OK", json.dumps(reply))
    if environ["REQUEST_METHOD"] == "POST":
        headers = [("X-Subject-Token", uuid.uuid4().hex)]
        return answer(start_response, "201 Created", json.dumps(TOKEN), headers)
    try:
        (HERE / f"token-{environ['HTTP_X_SUBJECT_TOKEN']}").touch(exist_ok=False)
    except FileExistsError:
        return answer(start_response, "404 Not Found", "{}")
    return answer(start_response, "200 OK", json.dumps(TOKEN))


def click(environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
    token, _, clicks = environ["visit"]
    cookie = ("Set-Cookie", f"token={token}.{int(clicks) + 1}")
    return answer(start_response, "200 OK", str(int(clicks) + 1), [cookie])


def answer(
    start_response: StartResponse, status: str, body: str, headers: Iterable[tuple[str, str]] = ()
) -> Iterable[bytes]:
    start_response(status, [("Content-Type", "application/json"), *headers])
    return [body.encode()]


settings = configparser.ConfigParser()
settings.read(HERE / "service.conf")
service = auth_token.AuthProtocol(
    click,
    {
        **settings["keystone_authtoken"],
        "auth_type": "password",
        "auth_url": URL,
        "username": "nova",
        "password": "for tests",
        "project_name": "service",
        "user_domain_id": "default",
        "project_domain_id": "default",
    },
)


def application(environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
    if environ["PATH_INFO"].startswith("/v3"):
        return keystone(environ, start_response)
    cookie = http.cookies.SimpleCookie(environ.get("HTTP_COOKIE", "")).get("token")
    environ["visit"] = (cookie.value if cookie else f"{uuid.uuid4().hex}.0").partition(".")
    environ["HTTP_X_AUTH_TOKEN"] = environ["visit"][0]
    return service(environ, start_response)
