"""Applications that have their own session handler, on a PHP that prepends ours."""

import os

from browser import Browser
from servers import Site
from shopper import COOKIE, same, shown


def test_an_own_handler_works_as_without_ours(site: Site) -> None:
    server = site.server("php", script="neighbour.php")
    for style in ("functions", "object"):
        user = Browser()
        user.cookies["style"] = style
        for steps in ("add:tea", "login:ann", "add:milk"):
            shown(user.request(server.port, f"/?do={steps}"))
        file = server.home / "var" / user.cookies[COOKIE]
        os.utime(file, (0, 0))
        now = shown(user.request(server.port, "/"))
        same((now["user"], now["cart"]), ("ann", ["tea", "milk"]))
        assert file.stat().st_mtime > 0, "a page that only reads has not refreshed its session"
    same(server.proxy.take().commands, [])
