"""The application of ../README.md in Flask. Its server's directory has `settings.py`."""

import runpy
from typing import Any

import flask
import steps

app: Any = flask.Flask(__name__)
app.secret_key = "for tests"
runpy.run_path("settings.py", {"app": app})


def shop() -> Any:
    session, plan, cookies = flask.session, flask.request.args["do"], flask.request.cookies
    own = {
        "rotate": lambda: app.session_interface.regenerate(session),
        "logout": session.clear,
        "flash": flask.flash,
        "flashed": lambda: next(iter(flask.get_flashed_messages()), None),
        "coupon": lambda: session.update(coupon="10 %"),
    }
    shown = steps.run(plan, session, cookies, own)
    if plan.endswith("stream"):
        return steps.stream(cookies["backend"])
    return flask.redirect("/") if plan.endswith("redirect") else shown


app.add_url_rule("/", "shop", shop)
app.add_url_rule("/plain", "plain", lambda: "")
