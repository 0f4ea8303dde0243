"""A Flask site whose pages count clicks."""

import datetime
import socket

from flask import request, session

# PAGE settings
# REDIS_PAGE redis

LIFETIME = app.permanent_session_lifetime


@app.before_request
def choose_lifetime():
    seconds = request.cookies.get("lifetime")
    app.permanent_session_lifetime = datetime.timedelta(seconds=int(seconds)) if seconds else LIFETIME


@app.get("/")
def click():
    session["clicks"] = session.get("clicks", 0) + 1
    return read()


@app.get("/read")
def read():
    if "backend" in request.cookies:
        with socket.create_connection(("127.0.0.1", int(request.cookies["backend"]))) as backend:
            backend.recv(1)
    return str(session.get("clicks"))


@app.get("/login")
def login():
    app.session_interface.regenerate(session)
    return click()


@app.get("/logout")
def logout():
    session.clear()
    return ""


@app.get("/large")
def grow():
    session["large"] = "x" * 2_000_000
    return ""
