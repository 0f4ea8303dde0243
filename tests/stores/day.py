"""A user's day: login, lifetimes, read-only pages, ten seconds without a quorum, logout."""

import os
import signal
import time

import cluster
import users

LONG_S = 31 * 86_400
NO_MAJORITY_S = 4.0 if os.environ.get("QUICK") else 10.0


def clicks(user, path="/"):
    """The number on a page, or what is wrong with it."""
    status, body = user.request(path)
    number = body.rpartition(",")[2]
    return int(number) if status == 200 and number.isdigit() else f"status {status}: {body[:80]}"


def play(make_user, nodes, short_s):
    """Returns the expected and the observed result for each claim.

    A majority of `nodes` is paused for a while. `short_s` is the shortest lifetime that works.
    """
    found = {}

    user = make_user()
    clicks(user)
    before = dict(user.cookies)
    found["a login gives the session another id"] = 2, clicks(user, "/login")
    thief = make_user()
    thief.cookies = before
    found["the id from before the login opens nothing"] = 1, clicks(thief)
    found["the login holds"] = 3, clicks(user)

    for lifetime, name in (("0", "no lifetime"), (str(LONG_S), "31 days")):
        user = make_user()
        user.cookies["lifetime"] = lifetime
        clicks(user)
        found[f"a session with {name} stays"] = 2, clicks(user)

    absent, user = make_user(), make_user()
    for each in (absent, user):
        each.cookies["lifetime"] = str(short_s)
        clicks(each)
    clicks(absent, "/read")
    ends = time.monotonic() + 2 * short_s
    while time.monotonic() < ends:
        seen = clicks(user, "/read")
        time.sleep(users.PAUSE_S)
    found["who only reads pages stays logged in"] = 1, seen
    found["a session ends that nobody uses"] = 1, clicks(absent)

    user = make_user()
    clicks(user)
    longest_s = without_majority(user, nodes)
    print(f"     without a majority, the longest page took {longest_s:.1f} s", flush=True)
    found["after it, everybody is still logged in"] = True, wait_for_click(user)

    user = make_user()
    clicks(user)
    before = dict(user.cookies)
    user.request("/logout")
    user.cookies = before
    found["a logout ends the session"] = 1, clicks(user)
    return found


def without_majority(user, nodes):
    """Requests pages while two of three nodes are paused; returns the slowest page's time.

    A page that hangs raises TimeoutError, which fails the test.
    """
    stopped = [node.child.pid for node in nodes[:2]]
    try:
        for pid in stopped:
            os.killpg(pid, signal.SIGSTOP)
        ends = time.monotonic() + NO_MAJORITY_S
        longest = 0.0
        while time.monotonic() < ends:
            began = time.monotonic()
            user.request()
            longest = max(longest, time.monotonic() - began)
            time.sleep(users.PAUSE_S)
        return longest
    finally:
        for pid in stopped:
            os.killpg(pid, signal.SIGCONT)


def wait_for_click(user):
    """Whether the session goes on once there is an answer again."""
    seen = None

    def answers():
        nonlocal seen
        seen = clicks(user)
        return isinstance(seen, int)

    cluster.wait_until("the majority is back", answers, cluster.HEALTHY_TIMEOUT_S)
    return seen > 1 or "logged out"
