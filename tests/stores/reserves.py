"""The option against eviction that `raftcached gen` prints, and whether it covers the sessions."""

import contextlib
import json
import re
import shlex

import cluster
import stores

# The node that reports the status may not have applied the last login yet.
STATUS_TIMEOUT_S = 5


def node_options(store: stores.Store) -> list[str]:
    """The option that the user of this store is told to give every node."""
    if not store.has_node_option:
        return []
    if store.lacks_gen:
        text = (stores.PAGES / f"{store.page}.md").read_text(encoding="utf-8")
        return shlex.split(re.findall(r"every node with `(.*?)`", text)[-1])
    text = stores.generate(store.software or store.page, store.is_redis)
    return shlex.split(re.findall(r"every node with:\n[ #;/]+(.*)", text)[0])


def check(backend: cluster.RaftCluster, logins: int) -> tuple[bool, str | None]:
    """Returns whether the reserve holds every item and at least one per login, and the figures.

    There are more items than logins, because earlier checks and probes have left their sessions.
    """
    found = None

    def holds() -> bool:
        nonlocal found
        admin = f"{cluster.HOST}:{backend.admin_ports[0]}"
        status = json.loads(stores.raftcached("status", "-o", "json", "--cluster", admin).stdout)
        [reserve] = status["reserves"]
        items = max(node["items"] for node in status["nodes"])
        found = f"{reserve['prefix']} has {reserve['items']} of {items} items, {logins} logins"
        return logins <= reserve["items"] == items

    with contextlib.suppress(TimeoutError):
        cluster.wait_until("the sessions are in the reserve", holds, STATUS_TIMEOUT_S)
        return True, found
    return False, found
