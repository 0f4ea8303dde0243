"""Nobody is logged out, and no answered change is lost, while processes get `kill -9`."""

from __future__ import annotations

import collections
import concurrent.futures
import contextlib
import http.client
import itertools
import subprocess
import threading
from collections.abc import Iterator

from cluster import HOST, wait_until
from servers import IS_QUICK, TIMEOUT_S, Server, Site, launch
from shopper import Shopper, ask, same, shown

PAUSE_S = 0.05


class Crowd:
    """Users who add numbered items to their carts, on both servers in turn."""

    def __init__(self, pairs: list[list[Server]]) -> None:
        self.users = [(Shopper(pair[0]), pair) for pair in pairs * (1 if IS_QUICK else 3)]
        self.statuses: list[list[int]] = [[] for _ in self.users]
        self.rotates = True
        self.stop = threading.Event()

    @contextlib.contextmanager
    def clicking(self) -> Iterator[None]:
        with concurrent.futures.ThreadPoolExecutor(len(self.users)) as pool:
            self.threads = [pool.submit(self.click, index) for index in range(len(self.users))]
            try:
                self.wait_for(4, True)
                yield
                self.wait_for(4, True)
            finally:
                self.stop.set()
        for thread in self.threads:
            thread.result()
        print(f"     pages by status: {dict(self.counts())}")

    def counts(self) -> collections.Counter[int]:
        return collections.Counter(itertools.chain(*self.statuses))

    def click(self, index: int) -> None:
        (user, pair), statuses, answered = self.users[index], self.statuses[index], set()
        while not self.stop.wait(PAUSE_S):
            item, page = len(statuses), (0, "")
            rotation = ",rotate" if self.rotates and item % 3 == 0 else ""
            with contextlib.suppress(OSError, http.client.HTTPException):
                page = user.page(f"add:{item}{rotation}", pair[item % 2])
            if page[0] == 200:
                answered.add(str(item))
            # A server that is killed after the headers sends no body.
            if page[0] == 200 and page[1].endswith("}"):
                now = shown(page)
                same((now["user"], answered - set(now["cart"])), ("ann", set()))
                same(len(now["cart"]), len(set(now["cart"])))
            statuses.append(page[0])

    def wait_for(self, count: int, is_success: bool) -> None:
        """Waits until each user has had that many more successes, or failures."""
        starts = [len(statuses) for statuses in self.statuses]

        def is_reached() -> bool:
            for thread in self.threads:
                if thread.done():
                    thread.result()
            return all(
                sum((status == 200) == is_success for status in statuses[start:]) >= count
                for statuses, start in zip(self.statuses, starts, strict=True)
            )

        wait_until(f"{count} pages of each user", is_reached, TIMEOUT_S)


def start_pairs(site: Site, options: str) -> list[list[Server]]:
    return [
        [site.server(name, address=f"{HOST}:{port}", options=options) for _, port in site.agents]
        for name in ("php", "symfony", "laravel")
    ]


def test_each_process_is_killed_and_the_quorum_is_lost(site: Site) -> None:
    pairs = start_pairs(site, "lock_ttl=2" if IS_QUICK else "")
    crowd, nodes = Crowd(pairs), site.nodes
    with crowd.clicking():
        for node in [nodes.leader()] if IS_QUICK else range(3):
            nodes.kill(node)
            crowd.wait_for(4, True)
            nodes.restart(node)
            nodes.wait_healthy()
        print(f"     pages by status, while nodes were killed: {dict(crowd.counts())}")
        for agent, port in site.agents[: 1 if IS_QUICK else 2]:
            agent.kill()
            crowd.wait_for(1, False)
            launch(agent, port)
            crowd.wait_for(4, True)
        victims = nodes.leader(), (nodes.leader() + 1) % 3
        for node in victims:
            nodes.kill(node)
        crowd.wait_for(1 if IS_QUICK else 5, False)
        for node in victims:
            nodes.restart(node)
        nodes.wait_healthy()
        # With any store, a new ID is lost with the response that carries it.
        crowd.rotates = False
        for side in zip(*pairs, strict=True):
            crowd.wait_for(4, True)
            for server in side:
                server.kill()
            crowd.wait_for(2, True)
            for server in side:
                server.start()


def test_open_pages_outlast_an_agent_but_not_their_server(site: Site) -> None:
    agent, port = site.agent()
    user = Shopper(site.server("php", address=f"{HOST}:{port}", options="lock_ttl=2&retry=30"))
    slow = user.slow("add:kept,wait")
    agent.kill()
    slow.wait_loaded().close()
    agent.start()
    same(slow.finish()[0], 200)
    slow = user.slow("add:lost,rotate,wait")
    user.server.php.kill()
    same((slow.finish()[0], user.do("", site.server("php"))["cart"]), (502, ["kept"]))


def full_test_locks_exclude_during_and_after_a_grow(outer: Site) -> None:
    site = Site(outer.directory)
    with site.scope():
        site.start()
        secret = site.nodes.files / "node.secret"
        shard = site.deploy("-m", 64, "--wait-for-map", secret=secret)
        wait_until("the shard forms", lambda: shard.can_lose(0) == 1, TIMEOUT_S)
        pairs = start_pairs(site, "")
        crowd = Crowd(pairs)
        peers = ",".join(f"{HOST}:{port}" for port in shard.peer_ports)
        grow = [shard.binary(), "grow", "--cluster", peers]
        with crowd.clicking():
            subprocess.run([*grow, "--admin", f"{HOST}:{site.nodes.admin_ports[0]}"], check=True)
        same(set(crowd.counts()), {200})
        # Half of these sessions are on another shard than their locks.
        users = [Shopper(pairs[0][0]) for _ in range(24)]
        for user in users:
            tabs = [user.open_tab(pairs[0][i % 2].port, f"/?do=add:{i}") for i in range(8)]
            same(sorted(len(shown(tab.result())["cart"]) for tab in tabs), list(range(1, 9)))
        for node in range(3):
            shard.kill(node)
        tabs = [user.open_tab(pairs[0][i % 2].port, "/") for i, user in enumerate(users)]
        statuses = {tab.result()[0] for tab in tabs}
        assert {503} <= statuses <= {200, 503}, statuses
        for node in range(3):
            shard.restart(node)
        shard.wait_healthy()
        same({ask(site, f"mg {user.lock_key}") for user in users}, {"EN"})
        same({len(user.do()["cart"]) for user in users}, {8})
