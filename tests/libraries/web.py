"""The web servers of a test, on README's deployment."""

from __future__ import annotations

import contextlib
import pathlib
from collections.abc import Iterator

from cluster import HOST, Process, free_ports, http_get, wait_until
from stack import OURS, Port, Setup, Stack
from testbed import TIMEOUT_S, Testbed, launch
from text_proxy import TextProxy

START_S = 240


class Server:
    """One web server. If it is watched, `proxy` sees its traffic to the store."""

    proxy: TextProxy

    def __init__(self, stack: Stack, setup: Setup) -> None:
        self.stack, self.setup, self.port = stack, setup, setup.http_port
        self.processes = stack.processes(setup)

    def start(self) -> None:
        for process in self.processes:
            process.start()
        wait_until(f"{self.setup.home.name} serves", self.serves, START_S)

    def serves(self) -> bool:
        for process in self.processes:
            process.check()
        return http_get(f"http://{HOST}:{self.port}/plain", TIMEOUT_S)[0] == 200

    def kill(self) -> None:
        for process in self.processes:
            process.kill()


class Site(Testbed):
    """`agents` has the process and the memcached port of each agent."""

    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(directory)
        self.installed: set[Stack] = set()
        self.redis_ports = free_ports(2)

    def start(self, memory_mb: int = 256) -> None:
        self.nodes = self.deploy("-m", memory_mb)
        self.nodes.wait_healthy()
        self.agents = [self.agent("--redis-listen", f"{HOST}:{port}") for port in self.redis_ports]

    def run(self, process: Process, port: int) -> None:
        """Starts a process for the current scope, and waits until it listens."""
        self.running.callback(process.kill)
        launch(process, port)

    def server(
        self,
        stack: Stack,
        store: str = OURS,
        *,
        agent: int = 0,
        port: int = 0,
        is_watched: bool = False,
        like: str = "",
        password_file: pathlib.Path | None = None,
        is_next_release: bool = False,
    ) -> Server:
        """Starts a web server, whose store is at `port`, or else at one of the two agents."""
        if stack not in self.installed:
            stack.install()
            self.installed.add(stack)
        is_redis = stack.stock.get(store) is Port.REDIS
        port = port or (self.redis_ports[agent] if is_redis else self.agents[agent][1])
        if is_watched:
            proxy = self.running.enter_context(TextProxy(port))
            port = proxy.port
        home, [http_port] = self.home(f"{stack.name}-{store}"), free_ports(1)
        setup = Setup(store, home, http_port, port, like, password_file, is_next_release)
        server = Server(stack, setup)
        if is_watched:
            server.proxy = proxy
        self.running.callback(server.kill)
        server.start()
        return server

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Kills the agents, and starts them again afterwards."""
        for agent, _ in self.agents:
            agent.kill()
        try:
            yield
        finally:
            for agent, port in self.agents:
                launch(agent, port)
