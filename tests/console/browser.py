"""A headless Chromium, driven by its debugging protocol."""

import base64
import json
import os
import socket
import struct
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

# A name that leads the browser to this machine, as if a page came from elsewhere.
ANOTHER_MACHINE = "another-machine"


def wait_for[Found](what: str, get: Callable[[], Found], seconds: float = 20) -> Found:
    """Returns the first result of `get` that is true."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if found := get():
                return found
        except OSError, ValueError:
            pass
        if deadline < time.monotonic():
            raise TimeoutError(f"not seen within {seconds} s: {what}")
        time.sleep(0.1)


class Browser:
    def __init__(self, directory: str) -> None:
        # Chromium refuses to start its sandbox as root.
        options = ["--no-sandbox"] if os.geteuid() == 0 else []
        self.process = subprocess.Popen(
            ["chromium", "--headless=new", "--disable-gpu", "--hide-scrollbars", "--no-first-run"]
            + ["--disable-background-networking", "--disable-component-update", *options]
            + [f"--host-resolver-rules=MAP {ANOTHER_MACHINE} 127.0.0.1"]
            + ["--remote-debugging-port=0", f"--user-data-dir={directory}", "about:blank"],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self.port_file = Path(directory, "DevToolsActivePort")

    def open(self, url: str) -> Page:
        """Opens a page in a new tab, which hides the others."""
        port = int(wait_for("Chromium", self.port_file.read_text).split("\n")[0])
        request = urllib.request.Request(f"http://127.0.0.1:{port}/json/new?{url}", method="PUT")

        def new_tab() -> dict[str, str]:
            with urllib.request.urlopen(request, timeout=10) as reply:
                return json.load(reply)

        return Page(port, wait_for("a new tab", new_tab)["webSocketDebuggerUrl"])

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


class Page:
    def __init__(self, port: int, url: str) -> None:
        self.calls = 0
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=20)
        self.socket.sendall(
            f"GET {url.split(str(port), 1)[1]} HTTP/1.1\r\nHost: 127.0.0.1\r\n"
            "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
            "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n".encode()
        )
        self.input = self.socket.makefile("rb")
        while self.input.readline() != b"\r\n":
            pass

    def call(self, method: str, **parameters: Any) -> dict[str, Any]:
        self.calls += 1
        request = json.dumps({"id": self.calls, "method": method, "params": parameters}).encode()
        # Masked with zeros, which change nothing.
        self.socket.sendall(b"\x81\xfe" + struct.pack(">HI", len(request), 0) + request)
        while True:
            length = self.input.read(2)[1]
            if 126 <= length:
                form, size = (">Q", 8) if length == 127 else (">H", 2)
                (length,) = struct.unpack(form, self.input.read(size))
            reply = json.loads(self.input.read(length))
            if reply.get("id") == self.calls:
                if "error" in reply:
                    raise ValueError(f"{method}: {reply['error']}")
                return reply["result"]

    def run(self, script: str) -> Any:
        """The value of a script's last expression; `None` if the script throws."""
        options = {"awaitPromise": True, "returnByValue": True}
        return self.call("Runtime.evaluate", expression=script, **options)["result"].get("value")

    def text(self, selector: str = "body") -> str:
        return self.run(f"document.querySelector({json.dumps(selector)})?.innerText") or ""

    def count(self, script: str) -> int:
        """The number that a script returns, or 0 while the page is not loaded."""
        return self.run(script) or 0

    def press(self, key: str) -> None:
        for kind in ("keyDown", "keyUp"):
            self.call("Input.dispatchKeyEvent", type=kind, key=key)

    def point_at(self, selector: str, across: float) -> None:
        """Moves the mouse to a part of an element's width, from 0 at the left to 1."""
        edges = f"document.querySelector({json.dumps(selector)}).getBoundingClientRect().toJSON()"
        box = self.run(edges)
        x, y = box["x"] + across * box["width"], box["y"] + box["height"] / 2
        self.call("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)

    def resize(self, width: int, height: int = 800) -> None:
        screen = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.call("Emulation.setDeviceMetricsOverride", **screen)

    def save(self, path: str, width: int, scheme: str = "light") -> None:
        """Takes a picture of the whole page, on a screen of that width."""
        self.resize(width)
        feature = {"name": "prefers-color-scheme", "value": scheme}
        self.call("Emulation.setEmulatedMedia", features=[feature])
        # The graph takes its width with the next reply.
        seen = self.count("samples.length")
        wait_for("one second more", lambda: seen < self.count("samples.length"))
        self.resize(width, self.count("document.body.offsetHeight + 48"))
        picture = self.call("Page.captureScreenshot", format="png")
        Path(path).write_bytes(base64.b64decode(picture["data"]))
