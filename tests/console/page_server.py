"""Serves the console with replies that a test chooses."""

import threading
import time
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def fetch(url: str) -> str:
    with urllib.request.urlopen(url, timeout=5) as reply:
        return reply.read().decode()


class PageServer:
    """Serves `page` under the policy of the node at `admin`, and `answer(path)` elsewhere.

    If `answer` raises `OSError`, the connection ends without a reply.
    """

    def __init__(self, admin: str, page: str, answer: Callable[[str], str]) -> None:
        self.asked: list[tuple[float, str]] = []
        asked = self.asked
        with urllib.request.urlopen(f"http://{admin}/") as reply:
            policy = reply.headers["Content-Security-Policy"]

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                if self.path != "/":
                    asked.append((time.monotonic(), self.path))
                # The connection ends without a reply, or the page waits no longer for one.
                with suppress(OSError):
                    self.reply((page if self.path == "/" else answer(self.path)).encode())

            def reply(self, body: bytes) -> None:
                self.send_response(200)
                self.send_header("Content-Security-Policy", policy)
                self.send_header("Content-Type", "text/html" if self.path == "/" else "text/plain")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_: object) -> None:
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True
        self.port = self.server.server_port
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()
