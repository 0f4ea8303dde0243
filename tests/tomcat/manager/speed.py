"""A benchmark: the time that a page spends on its session, beside non-sticky MSM.

The store time is a page's median latency, less that of a page without a session. The managers
take turns, so that both meet the same machine. One user has a session of 2 KB.
"""

import contextlib
import http.client
import statistics
import time

import cluster
from sites import Site, Tomcat, User, block, expect, visitor

ROUNDS = 200
WARM_UP_ROUNDS = 200
# MSM goes on writing after a page, which must not delay the next one.
THINK_S = 0.01
PAGES = {"none": "say:ok", "read": "get:cart", "write": "get:cart/set:count:{}"}


def latency_ms(tomcat: Tomcat, user: User | None, steps: str) -> float:
    headers = {"Cookie": f"JSESSIONID={user.id}"} if user else {}
    with contextlib.closing(http.client.HTTPConnection(cluster.HOST, tomcat.port)) as connection:
        connection.connect()
        time.sleep(THINK_S)
        began = time.perf_counter()
        connection.request("GET", f"/do/{steps}", headers=headers)
        expect(connection.getresponse().read(), b"[tea] " if user else b"ok ")
        return (time.perf_counter() - began) * 1000


def start(site: Site) -> None:
    site.start_store()
    site.a.configure(block("manager"), "tomcat")
    site.b.configure(block("non-sticky"), "msm", block("queue"))
    for tomcat in site.tomcats:
        tomcat.restart()


def store_time(site: Site) -> str:
    users = {tomcat: visitor(tomcat, "add:cart:tea/fill:padding:2000") for tomcat in site.tomcats}
    times: dict[tuple[Tomcat, str], list[float]] = {}
    for index in range(WARM_UP_ROUNDS + ROUNDS):
        for kind, steps in PAGES.items():
            for tomcat, user in users.items():
                taken = latency_ms(tomcat, None if kind == "none" else user, steps.format(index))
                times.setdefault((tomcat, kind), []).append(taken)
    medians = {page: statistics.median(taken[-ROUNDS:]) for page, taken in times.items()}
    results = []
    for kind in ("read", "write"):
        ours, msm = (medians[tomcat, kind] - medians[tomcat, "none"] for tomcat in site.tomcats)
        results.append(f"{kind} {ours:.2f} ms, MSM {msm:.2f} ms, ratio {ours / msm:.2f}")
    return "; ".join(results)
