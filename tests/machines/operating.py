"""Types the commands of the operators' pages on bare machines, and checks their effects."""

from __future__ import annotations

import os
import pty
import shlex
import signal
import subprocess
import time

from cluster import Report
from machine import HOME, Machine, connect, show_logs
from shown import DOCS, Pages, commands

NODES = ("n1", "n2", "n3")
OPERATING = "operating.md"
MEMCACHED = "from-memcached.md"
WHOLE = "OK: 3 voters, tolerates 1 failure"
PLAINTEXT = "nc 127.0.0.1 11211"
DEADLINE_S = 60
RETRY_S = 0.05


class Operator:
    """The machines of the pages. Each step leaves them as the next step in `main` needs them."""

    def __init__(self) -> None:
        addresses = connect([*NODES, "n4", "shop", "office", "cache", "old1", "old2"])
        self.machines = {name: Machine(name, addresses) for name in addresses}
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self.pages = Pages()

    def type(self, name: str, line: str, stdin: int = subprocess.DEVNULL) -> str:
        """Runs a line that must succeed before the deadline."""
        return self.machines[name].type(f"timeout {DEADLINE_S} bash -c {shlex.quote(line)}", stdin)

    def until(self, name: str, line: str, wanted: str = "") -> None:
        """Repeats a line until it succeeds and prints `wanted`: a busy cluster may be electing."""
        deadline = time.monotonic() + DEADLINE_S
        while True:
            try:
                if wanted in (output := self.type(name, line)):
                    return
            except RuntimeError as error:
                output = str(error)
            if time.monotonic() > deadline:
                raise TimeoutError(f"{name}: `{line}` must succeed and print {wanted!r}:\n{output}")
            time.sleep(RETRY_S)

    def ask(self, name: str, request: str, wanted: str, client: str = PLAINTEXT) -> None:
        self.until(name, rf"printf '{request}\r\nquit\r\n' | {client}", wanted)

    def store(self, name: str, key: str, client: str = PLAINTEXT) -> None:
        self.ask(name, rf"set {key} 0 0 5\r\nhello", "STORED", client)

    def find(self, name: str, key: str) -> None:
        self.ask(name, f"get {key}", "hello")

    def start(self, name: str, line: str) -> None:
        self.running[name] = self.machines[name].start(line)

    def start_node(self, name: str) -> None:
        """Starts a node with README's command."""
        (line,) = (line for line in commands("Three real nodes") if " server " in line)
        self.start(name, line.replace("--name n1", f"--name {name}").replace("/n1.", f"/{name}."))

    def start_memcached(self, name: str) -> None:
        """Starts a stock memcached with one item, whose key is the name of the machine."""
        self.start(name, "memcached -u memcache")
        self.store(name, name)

    def kill(self, *names: str) -> None:
        for name in names:
            self.running[name].kill()
            self.running[name].wait()

    def wait_success(self, name: str) -> None:
        if status := self.running[name].wait(DEADLINE_S):
            raise RuntimeError(f"{name} ended with status {status}, not 0")

    def wait_whole(self) -> None:
        for name in NODES:
            self.until(name, "raftcached status", WHOLE)
            self.find(name, "session")

    def copy_certificate(self, name: str, owner: str) -> None:
        files = ("certs/ca.crt", f"certs/{owner}.crt", f"certs/{owner}.key")
        self.machines[name].take(self.machines["office"], *files)

    def make_certificates(self) -> None:
        for line in commands("Three real nodes"):
            if line.startswith("raftcached cert "):
                self.type("office", line)
        for name in NODES:
            self.copy_certificate(name, name)

    def make_certificates_for_kubernetes(self) -> None:
        for prefix in ("raftcached cert init", "for name", "raftcached cert issue"):
            self.type("office", "cd /tmp && " + self.pages.take("kubernetes.md", prefix))
        self.type("office", "ls /tmp/certs/{raftcached-{0,1,2},agent}.{crt,key}")

    def replace_one_memcached(self) -> None:
        # Debian's memcached has systemd make this directory.
        self.type("cache", "install -d -o memcache /run/memcached")
        self.start("cache", self.pages.take(MEMCACHED, "raftcached -m"))
        self.store("cache", "session")
        self.until("cache", "cat /run/memcached/memcached.pid", str(self.running["cache"].pid))
        self.kill("cache")
        self.type("cache", self.pages.take(MEMCACHED, "raftcached config") + " > options.toml")
        self.type("cache", "raftcached server --check --config options.toml")

    def serve_clients_with_tls(self) -> None:
        self.type("n1", "cp certs/n1.crt node.crt && cp certs/n1.key node.key")
        self.start("n1", self.pages.take("security.md", "raftcached server"))
        client = "openssl s_client -quiet -verify_return_error -CAfile certs/ca.crt 127.0.0.1:11211"
        self.store("n1", "session", client)
        self.kill("n1")

    def open_a_single_node(self) -> None:
        # The user and the directory that the package creates.
        self.type("n1", "id raftcached || useradd --system raftcached")
        self.type("n1", "mkdir -p /etc/raftcached")
        for prefix in ("sudo install -m", "sudo install -o"):
            self.type("n1", "cd certs && " + self.pages.take(OPERATING, prefix))
        options = self.machines["n1"].root / HOME / "options.toml"
        options.write_text("memory-limit = 256\n")
        self.start("n1", "raftcached server -u raftcached --config options.toml")
        self.store("n1", "session")
        options.write_text((DOCS / "examples/raftcached.toml").read_text())
        self.type("n1", self.pages.take(OPERATING, "raftcached member open"))
        for name in NODES[1:]:
            self.start_node(name)
        self.wait_whole()
        self.kill(*NODES)
        for name in NODES[1:]:
            self.type(name, "rm -r /var/lib/raftcached")

    def start_with_one_machine(self) -> None:
        self.start("n1", self.pages.take(OPERATING, "raftcached server --name n1"))
        self.store("n1", "session")
        for name in NODES[1:]:
            self.start_node(name)
        self.wait_whole()

    def add_and_remove_a_machine(self) -> None:
        self.type("office", self.pages.take(OPERATING, "raftcached cert issue n4"))
        self.copy_certificate("n4", "n4")
        self.start("n4", self.pages.take(OPERATING, "raftcached server --name n4"))
        self.until("n1", "raftcached status", "OK: 4 voters")
        self.find("n4", "session")
        self.until("n1", self.pages.take(OPERATING, "raftcached member remove"))
        self.wait_success("n4")
        self.wait_whole()

    def start_an_agent(self) -> None:
        self.type("office", self.pages.take(OPERATING, "raftcached cert issue shop1"))
        self.copy_certificate("shop", "shop1")
        self.start("shop", self.pages.take(OPERATING, "raftcached agent"))
        self.find("shop", "session")
        self.kill("shop")

    def import_a_memcached(self) -> None:
        self.start_memcached("cache")
        line = self.pages.take(MEMCACHED, "raftcached import")
        self.running["import"] = self.machines["n1"].start(line)
        self.find("n2", "cache")
        self.store("cache", "later")
        self.find("n2", "later")
        self.running["import"].send_signal(signal.SIGINT)
        self.wait_success("import")
        self.kill("cache")

    def move_from_a_managed_memcached(self) -> None:
        servers = ("old1", "old2")
        for name in servers:
            self.start_memcached(name)
        self.start("shop", self.pages.take(MEMCACHED, "raftcached agent"))
        for key in servers:
            self.find("shop", key)
            self.find("n3", key)
        self.kill("shop", *servers)

    def back_up_and_restore(self) -> None:
        self.until("n1", self.pages.take(OPERATING, "raftcached backup"))
        self.ask("n1", "flush_all", "OK")
        self.until("n1", self.pages.take(OPERATING, "raftcached restore"))
        self.find("n2", "session")

    def transfer_the_leadership(self) -> None:
        self.until("n1", self.pages.take(OPERATING, "curl"), "n2 leads")

    def find_a_harmful_client(self) -> None:
        page = "operating/harmful-client.md"
        self.until("n1", self.pages.take(page, "raftcached top"), "n3")
        self.until("n1", self.pages.take(page, "printf"), ":addr tcp:127.0.0.1:")
        self.type("n1", self.pages.take(page, "sudo iptables"))
        self.find("n1", "session")

    def drain_and_restart(self) -> None:
        upgrade = "operating/upgrade.md"
        health = self.pages.take(upgrade, "raftcached health")
        for name, page in (("n1", OPERATING), ("n2", upgrade)):
            self.until(name, self.pages.take(page, "raftcached status"), WHOLE)
            self.type(name, self.pages.take(page, "raftcached drain"))
            self.wait_success(name)
            self.start_node(name)
            self.until(name, health)
        self.wait_whole()

    def recover_from_one_node(self) -> None:
        self.kill(*NODES[1:])
        self.until("n1", "! raftcached status", "NO QUORUM")
        line = self.pages.take("operating/two-nodes-down.md", "raftcached member recover")
        # The command reads its confirmation only from a terminal.
        keyboard, terminal = pty.openpty()
        os.write(keyboard, b"n1\n")
        self.type("n1", line, terminal)
        for descriptor in (keyboard, terminal):
            os.close(descriptor)
        for name in NODES[1:]:
            self.start_node(name)
        self.wait_whole()

    def measure(self) -> None:
        self.until("n1", self.pages.take(OPERATING, "raftcached bench"), "p99")

    def account_for_all_other_commands(self) -> None:
        self.pages.check_rest()


def main() -> int:
    operator, report = Operator(), Report()
    steps = (
        operator.make_certificates,
        operator.make_certificates_for_kubernetes,
        operator.replace_one_memcached,
        operator.serve_clients_with_tls,
        operator.open_a_single_node,
        operator.start_with_one_machine,
        operator.add_and_remove_a_machine,
        operator.start_an_agent,
        operator.import_a_memcached,
        operator.move_from_a_managed_memcached,
        operator.back_up_and_restore,
        operator.transfer_the_leadership,
        operator.find_a_harmful_client,
        operator.drain_and_restart,
        operator.recover_from_one_node,
        operator.measure,
        operator.account_for_all_other_commands,
    )
    report.check_steps("docs", steps, show_logs)
    return report.finish()


if __name__ == "__main__":
    raise SystemExit(main())
