"""A site that counts clicks with the commands of ASP.NET Core's RedisCache, without its client."""

import os
import random
import secrets

import redis
from flask import Flask, Response, make_response, request

# StackExchange.Redis ignores errors in its handshake, which succeeds with the reply to ECHO.
HANDSHAKE = (
    "CLIENT SETNAME shop",
    "CLIENT SETINFO lib-name SE.Redis",
    "CLIENT ID",
    "CONFIG GET timeout",
    "CONFIG GET databases",
    "SENTINEL MASTERS",
    "INFO replication",
    "INFO server",
    "CLUSTER NODES",
    "GET __Booksleeve_TieBreak",
    "ECHO established",
)
# The script of older versions: with HSET and with HMSET, each with LF and with CRLF.
DIGESTS = (
    "241ff9be272d2cc7ea3ff7a9c556b75e143d4c26",
    "3915ee22fda531a1d5661f2523d0443fd35ff0a4",
    "19d6145c6bb04ad20392ffe92c1a0d333ed7564e",
    "2cf3a5ca51adf9b3b3500002e73e176dc3c54e26",
)
COOKIE = ".AspNetCore.Session"
TICKS_PER_S = 10_000_000
NONE = -1

app = Flask(__name__)


def shake_hands(connection: redis.Connection) -> None:
    connection.on_connect()
    connection.send_packed_command(connection.pack_commands(line.split() for line in HANDSHAKE))
    for _ in HANDSHAKE:
        try:
            reply = connection.read_response()
        except redis.ResponseError as error:
            reply = error
    assert reply == b"established", reply


client = redis.Redis.from_url(
    os.environ["REDIS_URL"], protocol=2, socket_timeout=5, redis_connect_func=shake_hands
)


def load(key: str) -> int:
    _, sliding, data = client.hmget(key, "absexp", "sldexp", "data")
    if sliding and int(sliding) != NONE:
        client.expire(key, int(sliding) // TICKS_PER_S)
    return int(data or 0)


def save(key: str, clicks: int) -> Response:
    seconds = int(request.cookies.get("lifetime", 1200)) or NONE
    sliding = NONE if seconds == NONE else seconds * TICKS_PER_S
    if os.environ["SAVES_WITH"] == "script":
        reply = client.evalsha(random.choice(DIGESTS), 1, key, NONE, sliding, seconds, clicks)
        assert reply == 1, reply
    else:
        batch = client.pipeline(transaction=False)
        batch.execute_command("HMSET", key, "absexp", NONE, "sldexp", sliding, "data", clicks)
        if seconds != NONE:
            batch.expire(key, seconds)
        assert all(batch.execute())
    response = make_response(str(clicks))
    response.set_cookie(COOKIE, key)
    return response


def session() -> str:
    return request.cookies.get(COOKIE) or secrets.token_hex()


@app.get("/")
def click() -> Response:
    key = session()
    return save(key, load(key) + 1)


@app.get("/read")
def read() -> str:
    return str(load(session()))


@app.get("/login")
def login() -> Response:
    response = save(secrets.token_hex(), load(session()) + 1)
    logout()
    return response


@app.get("/logout")
def logout() -> str:
    client.unlink(session())
    return ""
