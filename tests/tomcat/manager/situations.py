"""The rows of the comparison in docs/sessions/tomcat-manager.md, which suit any manager."""

import concurrent.futures
import unittest.mock

import cluster
from browser import Page, SlowPage
from sites import START_S, Site, Tomcat, User, expect, visitor

# A request that takes this long is waiting for a lock, which lasts 10 s in MSM.
BLOCKED_S = 5


def overlap(slow: SlowPage, user: User, tomcat: Tomcat, steps: str) -> Page:
    """Runs a page during a slow one, or after it if the manager insists. Returns the slow page."""
    tab = user.open_tab(tomcat.port, f"/do/{steps}")
    concurrent.futures.wait([tab], BLOCKED_S)
    page = slow.finish()
    expect(tab.result()[0], 200)
    return page


def a_flash_message_is_shown_once(site: Site) -> None:
    user = visitor(site.a, "set:name:ada/set:flash:saved")
    expect(user.do(site.b, "get:flash/remove:flash"), "saved")
    expect(user.do(site.a, "get:flash/get:name"), "null ada")


def an_object_is_changed_in_place(site: Site) -> None:
    user = visitor(site.a, "add:cart:tea")
    user.do(site.b, "add:cart:milk")
    expect(user.do(site.a, "get:cart"), "[tea, milk]")


def two_attributes_share_an_object(site: Site) -> None:
    user = visitor(site.a, "add:cart:tea/alias:order:cart")
    user.do(site.b, "add:cart:milk")
    user.do(site.a, "add:order:jam")
    expect(user.do(site.b, "get:cart"), "[tea, milk, jam]")


def an_attribute_is_not_serializable(site: Site) -> None:
    user = visitor(site.a, "set:name:ada/local:handle:1")
    expect(user.do(site.b, "get:name/set:a:1"), "ada")
    expect(user.do(site.a, "get:handle"), "Optional[1]")


def overlapping_pages_change_different_attributes(site: Site) -> None:
    user = visitor(site.a, "set:a:0/set:b:0")
    slow = user.begin(site.a, "get:b/wait/set:a:1")
    expect(overlap(slow, user, site.b, "set:b:2")[0], 200)
    expect(user.do(site.b, "get:a/get:b"), "1 2")


def add_while_slow(site: Site, second: Tomcat) -> None:
    user = visitor(site.a, "add:cart:tea")
    overlap(user.begin(site.a, "add:cart:milk/wait"), user, second, "add:cart:jam")
    expect(user.do(site.b, "get:cart"), "[tea, milk, jam]")


def overlapping_pages_add_to_a_cart_on_one_tomcat(site: Site) -> None:
    add_while_slow(site, site.a)


def overlapping_pages_add_to_a_cart_on_two_tomcats(site: Site) -> None:
    add_while_slow(site, site.b)


def use_token_twice(site: Site, second: Tomcat) -> None:
    user = visitor(site.a, "set:name:ada/set:token:1")
    overlap(user.begin(site.a, "remove:token/wait"), user, second, "alias:reused:token")
    expect(user.do(site.b, "get:name/get:reused"), "ada null")


def a_token_is_used_once_on_one_tomcat(site: Site) -> None:
    use_token_twice(site, site.a)


def a_token_is_used_once_on_two_tomcats(site: Site) -> None:
    use_token_twice(site, site.b)


def a_slow_page_holds_up_no_other(site: Site) -> None:
    user = visitor(site.a)
    slow = user.begin(site.a, "set:a:1/wait")
    tabs = [user.open_tab(tomcat.port, "/do/get:name") for tomcat in (site.a, site.b)]
    waiting = concurrent.futures.wait(tabs, BLOCKED_S).not_done
    slow.finish()
    expect([tab.result() for tab in tabs], [(200, "ada ")] * 2)
    assert not waiting, "a request has waited"


def a_slow_page_does_not_undo_a_logout(site: Site) -> None:
    user = visitor(site.a)
    overlap(user.copy().begin(site.a, "hold/wait/set:name:eve"), user.copy(), site.b, "logout")
    for tomcat in (site.a, site.b):
        expect(user.copy().do(tomcat, "get:name"), "null")


def a_slow_page_does_not_revive_a_rotated_id(site: Site) -> None:
    user = visitor(site.a)
    old = user.copy()
    overlap(user.begin(site.a, "hold/wait/set:a:1"), user, site.b, "rotate/set:name:root")
    expect(user.do(site.a, "get:name"), "root")
    expect(old.do(site.a, "get:name/get:a"), "null null")


def form_login_rotates_the_id(site: Site) -> None:
    user = User()
    expect(user.do(site.a, "user", "/members"), "form")
    old = user.copy()
    expect(user.request(site.a.port, user.submit_login(site.b)), (200, "ada "))
    expect(user.do(site.b, "user", "/members"), "ada")
    expect(old.do(site.a, "user", "/members"), "form")


def a_change_is_stored_when_its_response_arrives(site: Site) -> None:
    user = User()
    slow = user.begin(site.a, "set:name:ada/close/wait")
    slow.tab.result()
    tab = user.open_tab(site.b.port, "/do/get:name")
    concurrent.futures.wait([tab], BLOCKED_S)
    slow.finish()
    expect(tab.result(), (200, "ada "))


def an_async_page_changes_the_session(site: Site) -> None:
    user = visitor(site.a)
    slow = user.begin(site.a, "hold/async/wait/set:a:1")
    User().do(site.a, "say:meanwhile")
    expect(slow.finish()[0], 200)
    expect(user.do(site.b, "get:a"), "1")


def another_application_refuses_the_cookie(site: Site) -> None:
    expect(visitor(site.a).do(site.b, "get:name", "/other/do"), "null")


def an_outage_of_the_store_logs_nobody_out(site: Site) -> None:
    user = visitor(site.a)
    # MSM answers only after several of its timeouts.
    with site.outage(), unittest.mock.patch("browser.TIMEOUT_S", START_S):
        user.visit(site.b, "set:a:1")
    expect(user.do(site.a, "get:name"), "ada")


def a_lost_write_fails_its_page(site: Site) -> None:
    user = visitor(site.a)
    slow = user.begin(site.a, "hold/wait/set:a:1")
    with site.outage():
        status, _ = slow.finish()
        # A write that is only queued in the client is lost here.
        if status == 200:
            site.a.process.kill()
            site.a.process.start()
            site.a.wait_serving()
    assert status != 200 or user.do(site.b, "get:a") == "1", "the page had status 200"


def a_user_continues_at_once_when_a_tomcat_dies(site: Site) -> None:
    user = visitor(site.a)
    slow = user.begin(site.a, "set:a:1/wait")
    site.a.process.kill()
    slow.wait_loaded().close()
    try:
        assert cluster.listens(site.b.port), "there is no other Tomcat"
        expect(user.open_tab(site.b.port, "/do/get:name").result(BLOCKED_S), (200, "ada "))
    finally:
        site.a.restart()


WITHOUT_FAULTS = [
    a_flash_message_is_shown_once,
    an_object_is_changed_in_place,
    two_attributes_share_an_object,
    an_attribute_is_not_serializable,
    overlapping_pages_change_different_attributes,
    overlapping_pages_add_to_a_cart_on_one_tomcat,
    overlapping_pages_add_to_a_cart_on_two_tomcats,
    a_token_is_used_once_on_one_tomcat,
    a_token_is_used_once_on_two_tomcats,
    a_slow_page_holds_up_no_other,
    a_slow_page_does_not_undo_a_logout,
    a_slow_page_does_not_revive_a_rotated_id,
    form_login_rotates_the_id,
    a_change_is_stored_when_its_response_arrives,
    an_async_page_changes_the_session,
    another_application_refuses_the_cookie,
]
ALL = [
    *WITHOUT_FAULTS,
    an_outage_of_the_store_logs_nobody_out,
    a_lost_write_fails_its_page,
    a_user_continues_at_once_when_a_tomcat_dies,
]
# This needs session affinity, as the page says.
LIMITS = [a_token_is_used_once_on_two_tomcats]
