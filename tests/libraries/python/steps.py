"""The steps of ../README.md that are the same in Django and Flask."""

import os
import secrets
import socket
from collections.abc import Callable, Iterator, Mapping
from typing import Any

NAMES = ("user", "cart", "token", "verified", "colour", "size", "text")

if not os.environ.get("NEXT_RELEASE"):

    class Coupon:
        def __init__(self) -> None:
            self.percent = 10


def wait(backend: str) -> None:
    with socket.create_connection(("127.0.0.1", int(backend))) as call:
        call.recv(1)


def stream(backend: str) -> Iterator[str]:
    yield "first\n"
    wait(backend)
    yield "last\n"


def run(
    steps: str, session: Any, cookies: Mapping[str, str], own: Mapping[str, Callable[..., Any]]
) -> dict[str, Any]:
    """`own` has the steps that each framework does in its own way."""
    # Django reads its session at the first use.
    session.get("user")
    results = {}
    for step in filter(None, steps.split(",")):
        match step.split(":"):
            case [name, *arguments] if name in own:
                results[name] = own[name](*arguments)
            case ["set", name, value]:
                session[name] = value
            case ["add", item]:
                session.setdefault("cart", []).append(item)
                session.modified = True
            case ["take", name]:
                results["take"] = session.pop(name, None)
            case ["fill", length]:
                session["text"] = secrets.token_hex(int(length) // 2)
            case ["verify"]:
                session["verified"] = session.get("user")
            case ["login", user]:
                run(f"rotate,set:user:{user}", session, cookies, own)
            case ["submit", user]:
                if session.get("token"):
                    run(f"rotate,take:token,set:user:{user}", session, cookies, own)
            case ["wait"]:
                wait(cookies["backend"])
            case ["redirect" | "stream"]:
                pass
            case _:
                raise RuntimeError(f"the step {step} fails")
    return {name: session.get(name) for name in NAMES} | results
