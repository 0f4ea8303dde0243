"""Ordinary situations with our handler, files and php-memcached, on one server and across two.

Each situation gets a logged-in user of the first server, and the second server.
"""

import enum

from browser import Page
from servers import IS_QUICK, Server, Site
from shopper import COOKIE, Shopper, shown


class Outcome(enum.IntEnum):
    """From best to worst."""

    OK = 0
    REFUSED = 1
    WRONG = 2


def judge(holds: bool, *pages: Page) -> Outcome:
    if not holds:
        return Outcome.WRONG
    return Outcome.OK if all(status == 200 for status, _ in pages) else Outcome.REFUSED


def overlap(user: Shopper, other: Server, slow_steps: str, *steps: str) -> list[Page]:
    slow = user.slow(slow_steps)
    tabs = [user.beside(each, other) for each in steps]
    return [slow.finish(), *(tab.result() for tab in tabs)]


def four_additions_to_a_cart(user: Shopper, other: Server) -> Outcome:
    pages = overlap(user, other, "add:0,wait", "add:1", "add:2", "add:3")
    answered = [str(item) for item, page in enumerate(pages) if page[0] == 200]
    return judge(sorted(user.do()["cart"]) == answered, *pages)


def changes_of_two_attributes(user: Shopper, other: Server) -> Outcome:
    slow, quick = overlap(user, other, "set:colour:red,wait", "set:size:9")
    now = user.do()
    return judge(now["colour"] == "red" and (quick[0] != 200 or now["size"] == "9"), slow, quick)


def a_change_beside_a_slow_read(user: Shopper, other: Server) -> Outcome:
    slow, quick = overlap(user, other, "wait", "set:size:9")
    return judge(quick[0] != 200 or user.do()["size"] == "9", slow, quick)


def a_token_used_twice(user: Shopper, other: Server) -> Outcome:
    user.do("set:token:t")
    pages = overlap(user, other, "take:token,wait", "take:token")
    return judge(sum(page[0] == 200 and shown(page)["take"] == "t" for page in pages) == 1, *pages)


def a_second_factor_beside_a_change_of_user(user: Shopper, other: Server) -> Outcome:
    pages = overlap(user, other, "verify,wait", "set:user:bob,take:verified")
    now = user.do()
    return judge(now["verified"] in (None, now["user"]), *pages)


def a_flash_beside_a_slow_change(user: Shopper, other: Server) -> Outcome:
    slow, quick = overlap(user, other, "add:tea,wait", "flash:saved")
    seen = [user.do("flashed")["flashed"] for _ in range(2)]
    return judge(quick[0] != 200 or seen == ["saved", None], slow, quick)


def a_logout_beside_a_slow_change(user: Shopper, other: Server) -> Outcome:
    copied = user.id
    slow, logout = overlap(user, other, "add:tea,wait", "logout")
    user.cookies[COOKIE] = copied
    return judge(logout[0] != 200 or user.do()["user"] is None, slow, logout)


def a_login_beside_a_slow_change(user: Shopper, other: Server) -> Outcome:
    slow, login = overlap(user, other, "add:tea,wait", "login:bob")
    return judge(login[0] != 200 or user.do()["user"] == "bob", slow, login)


def a_page_beside_a_slow_login(user: Shopper, other: Server) -> Outcome:
    """The login holds whichever response arrives last, so the page must send no other cookie."""
    tab = Shopper(other, "")
    old = tab.cookies[COOKIE] = user.id
    login = user.slow("wait,login:bob")
    page = tab.beside("", other)
    pages = login.finish(), page.result()
    return judge(tab.id == old and user.do()["user"] == "bob", *pages)


def a_double_click_on_the_login(user: Shopper, other: Server) -> Outcome:
    """The browser drops the first response, and the form's token is only in the old session."""
    user.do("set:token:t")
    first = user.twin().slow("wait,submit:bob")
    second = user.overtaken_by(first, "submit:bob", other)
    return judge(user.do()["user"] == "bob", second)


def a_read_beside_a_rotation(user: Shopper, other: Server) -> Outcome:
    page = user.overtaken_by(user.slow("wait,rotate"), "", other)
    return judge(page[0] != 200 or shown(page)["user"] == "ann", page)


def a_page_after_a_crashed_page(user: Shopper, other: Server) -> Outcome:
    assert user.page("throw")[0] == 500
    page = user.page("", other)
    return judge(page[0] != 200 or shown(page)["user"] == "ann", page)


def a_session_of_4_megabytes(user: Shopper, other: Server) -> Outcome:
    page = user.page("fill:4000000")
    now = user.do("", other)
    return judge(now["user"] == "ann" and (page[0] != 200 or bool(now["text"])), page)


# Laravel has no lock, so that the last write wins.
NEED_A_LOCK = (
    four_additions_to_a_cart,
    changes_of_two_attributes,
    a_change_beside_a_slow_read,
    a_token_used_twice,
    a_flash_beside_a_slow_change,
)
SITUATIONS = (
    *NEED_A_LOCK,
    a_second_factor_beside_a_change_of_user,
    a_logout_beside_a_slow_change,
    a_login_beside_a_slow_change,
    a_page_beside_a_slow_login,
    a_double_click_on_the_login,
    a_read_beside_a_rotation,
    a_page_after_a_crashed_page,
    a_session_of_4_megabytes,
)


def test_ours_is_worse_in_no_situation(site: Site, framework: str) -> None:
    columns = {}
    for store in ("ours", "files") if IS_QUICK else ("ours", "files", "memcached"):
        first = site.server(framework, store)
        columns[store] = first, first
        if store != "files":
            columns[f"{store}, two servers"] = first, site.server(framework, store, agent=1)
    print(f"| {framework} | {' | '.join(columns)} |")
    worse = []
    for situation in SITUATIONS:
        row = [situation(Shopper(first), second) for first, second in columns.values()]
        title = situation.__name__.replace("_", " ")
        print(f"| {title} | {' | '.join(outcome.name.lower() for outcome in row)} |")
        allowed = min(row) if framework == "laravel" and situation in NEED_A_LOCK else Outcome.OK
        if situation is a_session_of_4_megabytes:
            allowed = Outcome.REFUSED
        if max(row[:2]) > allowed:
            worse.append(title)
    assert not worse, worse
