"""People who click on the pages of one application, each with a session that counts the clicks."""

import dataclasses
import http.client
import threading
import time

import cluster

TIMEOUT_S = 10.0
PAUSE_S = 0.1


@dataclasses.dataclass
class Click:
    """One click: when a page came, how long that took, and what was wrong with it (or nothing)."""
    ended: float
    seconds: float
    fault: str


class User:
    """A user with cookies, who knows which count the next page must show."""

    def __init__(self, port, cookie_name):
        self.port = port
        self.cookie_name = cookie_name
        self.cookies = {}
        self.clicks = 0

    def click(self):
        """Asks for the next page; returns what is wrong with it."""
        try:
            status, body = self.request()
        except (OSError, http.client.HTTPException) as error:
            return f"error: {type(error).__name__}"
        if status != 200:
            return f"error: status {status}"
        # PHP's page prints the session id before the number.
        number = body.rpartition(",")[2]
        if not number.isdigit():
            return f"error: no number on the page {body[:80]!r}"
        found, expected = int(number), self.clicks + 1
        self.clicks = found
        if found == expected:
            return ""
        return "logged out" if found == 1 else f"{found} instead of {expected}"

    def request(self, path="/", timeout_s=TIMEOUT_S):
        connection = http.client.HTTPConnection(cluster.HOST, self.port, timeout=timeout_s)
        try:
            cookie = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
            connection.request("GET", path, headers={"Cookie": cookie} if cookie else {})
            reply = connection.getresponse()
            body = reply.read().decode()
        finally:
            connection.close()
        for header in reply.headers.get_all("Set-Cookie") or []:
            name, _, value = header.partition(";")[0].partition("=")
            if name == self.cookie_name:
                self.cookies[name] = value
        return reply.status, body


class Visitor(threading.Thread):
    """A user who clicks ten times a second until told to stop."""

    def __init__(self, user, stop):
        super().__init__(daemon=True)
        self.user = user
        self.stop = stop
        self.history = []
        self.successes = 0
        self.crash = None

    def run(self):
        try:
            waits_since = None
            while not self.stop.wait(PAUSE_S):
                begun = time.monotonic()
                fault = self.user.click()
                # A page that failed is asked for again, and the user still waits for the first one.
                since = waits_since or begun
                waits_since = since if fault.startswith("error") else None
                ended = time.monotonic()
                self.history.append(Click(ended, ended - since, fault))
                self.successes += not fault
        except Exception as error:  # noqa: BLE001 - the main thread reports it.
            self.crash = error
