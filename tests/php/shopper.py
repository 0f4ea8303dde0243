"""A user of the shop in apps/Shop.php, and a direct look at the stored items."""

from __future__ import annotations

import concurrent.futures
import copy
import json
import os
import re
import signal
import socket
from typing import Any

from browser import Browser, Page, SlowPage
from cluster import HOST, wait_until
from servers import PREFIXES, TIMEOUT_S, Server, Site

COOKIE = "PHPSESSID"
# A held lock that is merely no longer renewed lasts at least 8 s, so a page would fail on it.
BEFORE_EXPIRY = "lock_wait=7"


def shown(page: Page) -> dict[str, Any]:
    assert page[0] == 200, (page[0], page[1][:300])
    return json.loads(page[1])


def same(found: object, expected: object) -> None:
    assert found == expected, f"{found!r:.500} instead of {expected!r:.500}"


def ask(site: Site, command: str, port: int = 0) -> str:
    """The whole reply of the server at `port`, by default the first agent."""
    with socket.create_connection((HOST, port or site.agents[0][1]), TIMEOUT_S) as connection:
        connection.sendall(f"{command}\r\nquit\r\n".encode("latin-1"))
        return connection.makefile("rb").read().decode("latin-1").removesuffix("\r\n")


def flag(site: Site, key: str, letter: str, port: int = 0) -> int:
    return int(ask(site, f"mg {key} {letter}", port).removeprefix(f"HD {letter}"))


def wait_gone(site: Site, key: str) -> None:
    wait_until(f"{key} is gone", lambda: ask(site, f"mg {key}") == "EN", TIMEOUT_S)


def kill_process(server: Server, name: str) -> None:
    """Kills the `worker` that last ran the step `pid`, or the `job` of the step `job`."""
    os.kill(int((server.home / "var" / name).read_text()), signal.SIGKILL)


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

    def twin(self) -> Shopper:
        """The same user, for a request whose response the browser drops."""
        twin = copy.copy(self)
        twin.cookies = dict(self.cookies)
        return twin

    def overtaken_by(self, first: SlowPage, steps: str, server: Server) -> Page:
        """Opens a page while `first` runs, and runs its steps after `first` has ended."""
        if server.framework == "laravel":
            second = SlowPage(self, server.port, f"/?do=wait,{steps}")
            second.wait_loaded()
            first.finish()
            return second.finish()
        tab = self.beside(steps, server)
        first.finish()
        return tab.result()

    def beside(self, steps: str, server: Server) -> concurrent.futures.Future[Page]:
        """Returns when the page has ended, or waits for a lock."""
        session, commands = self.id, []
        if server.store == "ours":
            server.proxy.take()
        tab = self.open_tab(server.port, f"/?do={steps}")

        def waits() -> bool:
            if server.store == "ours":
                commands.extend(server.proxy.take().commands)
                lock = rf"m[gs] \S+(lock\.|session:){session} "
                return sum(bool(re.match(lock, command)) for command in commands) > 1
            return server.is_file_awaited(session)

        wait_until("the page ends or waits", lambda: tab.done() or waits(), TIMEOUT_S)
        return tab
