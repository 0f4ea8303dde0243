"""Bare machines: each has a network, a host name and a file system of its own."""

from __future__ import annotations

import os
import pathlib
import shlex
import shutil
import subprocess

# In a file system of this process's own namespace, which ends with it.
WORK = pathlib.Path("/run/machines")
HOME = "root"
CLOCK = "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1"
LINES_SHOWN = 12


def run(*words: object) -> None:
    """Runs a command that must succeed."""
    subprocess.run([str(word) for word in words], check=True, stdin=subprocess.DEVNULL)


def connect(names: list[str]) -> dict[str, str]:
    """Connects machines with these names, and returns their addresses."""
    run("mount", "-t", "tmpfs", "machines", "/run")
    WORK.mkdir()
    pathlib.Path("/run/netns").mkdir()
    # Without a fixed address, a bridge changes its address when a link ends, and loses packets.
    run("ip", "link", "add", "lan", "address", "02:00:00:00:00:01", "type", "bridge")
    run("ip", "link", "set", "lan", "up")
    return {name: f"10.9.0.{number}" for number, name in enumerate(names, 1)}


def show_logs() -> None:
    """Prints the end of each machine's log."""
    for log in sorted(WORK.glob("*.log")):
        for line in log.read_text(errors="replace").splitlines()[-LINES_SHOWN:]:
            print(f"     {log.stem}: {line}")


class Machine:
    """One machine, with a root shell."""

    def __init__(self, name: str, addresses: dict[str, str]) -> None:
        """`addresses` are those of all machines, by name."""
        self.name = name
        self.address = addresses[name]
        self.root = WORK / name / "root"
        layers = [WORK / name / layer for layer in ("upper", "work")]
        for directory in (self.root, *layers):
            directory.mkdir(parents=True)
        upper, work = layers
        # An overlay: the machine has the host's programs, and keeps its changes to itself.
        options = f"lowerdir=/,upperdir={upper},workdir={work}"
        run("mount", "-t", "overlay", "-o", options, name, self.root)
        run("mount", "-t", "proc", "proc", self.root / "proc")
        run("mount", "--rbind", "/dev", self.root / "dev")
        for empty in ("tmp", "run", HOME):
            run("mount", "-t", "tmpfs", name, self.root / empty)
        hosts = [f"{address} {each}.example" for each, address in addresses.items()]
        # As Debian's installer writes it.
        lines = ["127.0.0.1 localhost", f"127.0.1.1 {name}.example {name}", *hosts]
        (self.root / "etc/hosts").write_text("\n".join([*lines, ""]))
        shutil.copy(os.environ["RAFTCACHED_BIN"], self.root / "usr/local/bin/raftcached")
        link = f"to-{name}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", link, "type", "veth", "peer", "eth0", "netns", name)
        run("ip", "link", "set", link, "master", "lan", "up")
        run("ip", "-n", name, "addr", "add", f"{self.address}/24", "dev", "eth0")
        for device in ("lo", "eth0"):
            run("ip", "-n", name, "link", "set", device, "up")

    def words(self, line: str) -> list[str]:
        """The command that lets a shell of this machine read `line`."""
        inside = f"hostname {self.name} && exec chroot {self.root} bash -c {shlex.quote(line)}"
        return ["ip", "netns", "exec", self.name, "unshare", "--uts", "bash", "-c", inside]

    def type(self, line: str, stdin: int = subprocess.DEVNULL) -> str:
        """Runs a line in the home directory, and returns what it prints."""
        line = f"cd /{HOME} && {line}"
        done = subprocess.run(
            self.words(line), stdin=stdin, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise RuntimeError(f"{self.name}$ {line}\n{done.stdout}{done.stderr}")
        return done.stdout

    def start(self, line: str) -> subprocess.Popen[bytes]:
        """Starts a program that goes on; what it prints is in its log."""
        with self.log.open("ab") as log:
            line = f"cd /{HOME} && exec {line}"
            return subprocess.Popen(
                self.words(line), stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    @property
    def log(self) -> pathlib.Path:
        return WORK / f"{self.name}.log"

    def take(self, other: Machine, *files: str) -> None:
        """Copies files of another machine to the same place on this one."""
        for file in files:
            target = self.root / HOME / file
            target.parent.mkdir(exist_ok=True)
            shutil.copy(other.root / HOME / file, target)

    def preload(self, *libraries: str) -> None:
        """Loads these into every program that is started from now on."""
        (self.root / "etc/ld.so.preload").write_text("\n".join([*libraries, ""]))

    def drop_from(self, other: Machine, drops: bool) -> None:
        """Starts or stops dropping packets of `other`. TCP retransmits them, so they are late."""
        change = "-A" if drops else "-D"
        rule = ("INPUT", "-s", other.address, "-j", "DROP")
        run("ip", "netns", "exec", self.name, "iptables", change, *rule)
