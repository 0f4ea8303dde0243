"""A Flask site with Flask-Limiter; limiters.py describes its pages."""

import os

from flask import Flask, request
from flask_limiter import Limiter

app = Flask(__name__)
limiter = Limiter(
    lambda: request.args["client"],
    app=app,
    storage_uri=os.environ["REDIS_URL"],
    headers_enabled=True,
)


@app.get("/hourly")
@limiter.limit("3 per hour")
def hourly() -> str:
    return ""


@app.get("/brief")
@limiter.limit("1 per second")
def brief() -> str:
    return ""
