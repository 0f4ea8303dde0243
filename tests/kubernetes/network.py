"""Connects the pods, each in a network namespace of its own."""

import itertools
import pathlib
import subprocess
import threading

# The directory is in this process's own mount namespace, and vanishes with the process.
WORK = pathlib.Path("/run/kubernetes")
NAMESPACE = "default"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
HOSTS_SIZE = 4096


def run(*words: object) -> None:
    """Runs a command that must succeed."""
    subprocess.run([str(word) for word in words], check=True, stdin=subprocess.DEVNULL)


class Network:
    """Connects all pods, and knows the names in headless services."""

    def __init__(self, families: tuple[int, ...]) -> None:
        """`families` are 4, 6 or both; names of services have addresses of the first one."""
        self.families = families
        self.numbers = itertools.count(2)
        self.names: dict[str, str] = {}
        self.lock = threading.Lock()
        self.hosts = WORK / "hosts"
        self.write_names()
        run("ip", "link", "set", "lo", "up")
        # Without a fixed MAC address, a bridge changes it when a pod ends, and packets get lost.
        run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "type", "bridge")
        run("ip", "link", "set", "pods", "up")
        for address in self.addresses(1):
            run("ip", "addr", "add", address, "dev", "pods", *self.options(address))

    def close(self) -> None:
        run("ip", "link", "del", "pods")

    def addresses(self, number: int) -> list[str]:
        both = {4: f"10.244.0.{number}/24", 6: f"fd00:10:244::{number:x}/64"}
        return [both[family] for family in self.families]

    @staticmethod
    def options(address: str) -> list[str]:
        return ["nodad"] if ":" in address else []

    def connect(self, name: str) -> list[str]:
        """Makes the network namespace of a pod, and returns the new addresses."""
        number = next(self.numbers)
        addresses = self.addresses(number)
        run("ip", "netns", "add", name)
        if 6 not in self.families:
            inside = ("ip", "netns", "exec", name)
            run(*inside, "sysctl", "--quiet", "net.ipv6.conf.all.disable_ipv6=1")
        run("ip", "-n", name, "link", "set", "lo", "up")
        run("ip", "link", "add", f"pod{number}", "type", "veth", "peer", "eth0", "netns", name)
        run("ip", "link", "set", f"pod{number}", "master", "pods", "up")
        for address in addresses:
            run("ip", "-n", name, "addr", "add", address, "dev", "eth0", *self.options(address))
        run("ip", "-n", name, "link", "set", "eth0", "up")
        return [address.partition("/")[0] for address in addresses]

    def publish(self, name: str, address: str | None) -> None:
        """Gives a name another address, or none."""
        with self.lock:
            self.names.pop(name, None)
            if address:
                self.names[name] = address
            self.write_names()

    def write_names(self) -> None:
        lines = ["127.0.0.1 localhost", "::1 localhost"]
        lines += [f"{address} {name}.{DOMAIN} {name}" for name, address in self.names.items()]
        # All pods have this file mounted, so it cannot be replaced. It is one page and written at
        # once, so that no pod reads half of it.
        text = "\n".join(lines).ljust(HOSTS_SIZE, "\n").encode()
        with open(self.hosts, "r+b" if self.hosts.exists() else "wb", buffering=0) as file:
            file.write(text)
