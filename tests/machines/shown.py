"""The shell commands that the pages under docs/ show, and the test that covers each of them."""

from __future__ import annotations

import pathlib
import re
import textwrap

ROOT = pathlib.Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
BLOCK = re.compile(r"^ *```(?:sh|bash|shell|console)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)

SYSTEMD = "needs systemd; stage packages runs the service with commands of its own"
PACKAGE = "stage packages builds the package with dist/build, and installs it with dpkg"
JOURNAL = "needs systemd's journal; stage packages reads it with other options"
SIMULATION = "compiles, and may run for hours; stage sim runs the program with other seeds"
CHAOS = "runs for minutes; stage cluster:chaos is a shorter run with all faults"

# The commands that operating.py does not type: by page and first words, the stage that takes the
# command from its page, or the reason why no test can.
NOT_TYPED = {
    "growing.md": {
        "raftcached grow ": "stage machines, checks.py",
        "raftcached shrink ": "stage machines, checks.py",
    },
    "kubernetes.md": {
        "docker build ": "needs an engine; stage docker builds the image through Compose",
        "kubectl ": "needs an API server; stage kubernetes starts the pods as a kubelet does",
        "sed ": "feeds kubectl; stage kubernetes turns on the same variants",
        "helm ": "needs an API server; stage kubernetes lints and renders the chart",
    },
    "operating.md": {
        "dist/build": PACKAGE,
        "sudo apt install ": PACKAGE,
        "sudo systemctl enable ": SYSTEMD,
    },
    "operating/all-nodes-down.md": {
        "sudo systemctl start ": SYSTEMD,
        "systemctl status ": SYSTEMD,
        "sudo journalctl ": JOURNAL,
    },
    "operating/certificate-expires.md": {
        "rm certs/": "stage cluster:operators_day",
        "raftcached cert issue ": "stage cluster:operators_day",
    },
    "operating/items-are-evicted.md": {"raftcached status": "stage monitoring"},
    "operating/items-differ.md": {"sudo journalctl ": JOURNAL},
    "operating/many-elections.md": {"sudo journalctl ": JOURNAL},
    "operating/not-watched.md": {"raftcached status": "stage monitoring"},
    "operating/one-node-down.md": {
        "sudo systemctl start ": SYSTEMD,
        "raftcached member remove ": "stage cluster:operators_day",
    },
    "operating/replace-a-machine.md": {
        "sudo systemctl start ": SYSTEMD,
        "raftcached member remove ": "stage cluster:operators_day",
    },
    "operating/two-nodes-down.md": {"sudo systemctl start ": SYSTEMD},
    "operating/upgrade.md": {"sudo apt install ": PACKAGE, "sudo systemctl start ": SYSTEMD},
    "testing.md": {
        "cargo sim ": SIMULATION,
        "cargo run --profile search ": SIMULATION,
        "SECONDS=1800 tests/run ": CHAOS,
        "FAULT=": CHAOS,
    },
}

# A prefix above excuses one command, or as many as stand here, so that a new command is noticed.
COUNTS = {
    ("growing.md", "raftcached grow "): 3,
    ("kubernetes.md", "kubectl "): 17,
    ("kubernetes.md", "sed "): 2,
    ("kubernetes.md", "helm "): 3,
    ("testing.md", "cargo sim "): 4,
}


def commands_in(text: str) -> list[str]:
    """The commands in the shell blocks of a text. A loop is one command."""
    script = "".join(textwrap.dedent(block) for block in BLOCK.findall(text))
    script = re.sub(r" *\\\n *", " ", script)
    return [command for command in re.split(r"\n(?! |done\b)", script) if command]


def commands(heading: str, page: str = "README.md") -> list[str]:
    """The shell commands of one chapter of a page."""
    chapter = (ROOT / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return commands_in(chapter)


class Pages:
    """Hands out each command of the pages once, and knows which commands are left."""

    def __init__(self) -> None:
        self.left = {
            str(path.relative_to(DOCS)): commands_in(path.read_text())
            for path in sorted(DOCS.rglob("*.md"))
        }

    def take(self, page: str, prefix: str) -> str:
        """The page's next command with this prefix, without `sudo`, because the test is root."""
        for command in self.left[page]:
            if command.startswith(prefix):
                self.left[page].remove(command)
                return command.removeprefix("sudo ")
        raise LookupError(f"docs/{page} has no further command that begins with `{prefix}`")

    def check_rest(self) -> None:
        """Fails unless NOT_TYPED lists exactly the commands that are left."""
        for page, prefixes in NOT_TYPED.items():
            for prefix in prefixes:
                for _ in range(COUNTS.get((page, prefix), 1)):
                    self.take(page, prefix)
        rest = [f"docs/{page}: {line}" for page, lines in self.left.items() for line in lines]
        if rest:
            raise LookupError(
                f"no test runs {rest}: type it in operating.py or list it in shown.py"
            )
