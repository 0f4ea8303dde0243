"""A user of the shop in apps/Shop.php, and a direct look at the stored items."""

from __future__ import annotations

import concurrent.futures
import json
import pathlib
import re
import socket
from typing import Any

from browser import Browser, Page, SlowPage
from cluster import HOST, wait_until
from servers import PREFIXES, TIMEOUT_S, Server, Site

COOKIE = "PHPSESSID"


def shown(page: Page) -> dict[str, Any]:
    assert page[0] == 200, (page[0], page[1][:300])
    return json.loads(page[1])


def same(found: object, expected: object) -> None:
    assert found == expected, f"{found!r:.500} instead of {expected!r:.500}"


def ask(site: Site, command: str) -> str:
    """The whole reply of the first agent."""
    with socket.create_connection((HOST, site.agents[0][1]), TIMEOUT_S) as connection:
        connection.sendall(f"{command}\r\nquit\r\n".encode("latin-1"))
        return connection.makefile("rb").read().decode("latin-1").removesuffix("\r\n")


def flag(site: Site, key: str, letter: str) -> int:
    return int(ask(site, f"mg {key} {letter}").removeprefix(f"HD {letter}"))


class Shopper(Browser):
    """Opens a first page at once, by default a login."""

    def __init__(self, server: Server, steps: str = "login:ann") -> None:
        super().__init__()
        self.server = server
        self.do(steps)

    @property
    def id(self) -> str:
        return self.cookies[COOKIE]

    @property
    def key(self) -> str:
        return PREFIXES[self.server.framework] + self.id

    @property
    def lock_key(self) -> str:
        return f"{PREFIXES[self.server.framework]}lock.{self.id}"

    def page(self, steps: str = "", server: Server | None = None) -> Page:
        return self.request((server or self.server).port, f"/?do={steps}")

    def do(self, steps: str = "", server: Server | None = None) -> dict[str, Any]:
        return shown(self.page(steps, server))

    def slow(self, steps: str) -> SlowPage:
        """Returns when the page has reached its step `wait`."""
        page = SlowPage(self, self.server.port, f"/?do={steps}")
        page.wait_loaded()
        return page

    def beside(self, steps: str, server: Server) -> concurrent.futures.Future[Page]:
        """Returns when the page has ended, or waits for a lock."""
        session, commands = self.id, []
        if server.store == "ours":
            server.proxy.take()
        tab = self.open_tab(server.port, f"/?do={steps}")

        def waits() -> bool:
            if server.store == "ours":
                commands.extend(server.proxy.take().commands)
                lock = rf"mg \S+(lock\.|session:){session} v"
                return sum(bool(re.match(lock, command)) for command in commands) > 1
            locks = pathlib.Path("/proc/locks").read_text()
            files = server.home.glob(f"var/**/sess_{session}")
            return any(re.search(rf"->.*:{file.stat().st_ino} ", locks) for file in files)

        wait_until("the page ends or waits", lambda: tab.done() or waits(), TIMEOUT_S)
        return tab
