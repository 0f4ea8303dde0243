"""Counts a click for each session on standard input."""

import os  # noqa: F401 (the settings use it)
import sys
from typing import Any

import redis

client: Any = None
# SETTINGS

for session in map(str.strip, sys.stdin):
    try:
        clicks = int(client.get(session) or 0) + 1
        client.set(session, clicks)
        print(session, clicks, flush=True)
    except redis.RedisError as error:
        print(error, file=sys.stderr)
        print(session, "error", flush=True)
