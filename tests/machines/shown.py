"""The commands in the shell blocks of all Markdown files, and the stage that runs each of them.

usage: shown.py STAGE    prints the commands that ELSEWHERE gives to a stage, as "PAGE: COMMAND"

Pages are named by their path from docs/.
"""

import os
import pathlib
import re
import subprocess
import sys
import textwrap

ROOT = pathlib.Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
BY_HAND = "reference/manual-setup.md"
BLOCK = re.compile(r"^ *```(?:sh|bash|shell|console)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)

# The commands that operating.py does not type: by page and prefix, the stage that takes the
# commands from their page. The first prefix that fits counts.
ELSEWHERE = {
    "../README.md": {
        "cargo ": "developers",
        "tests/": "developers",
        "docker compose ": "docker",
        "sudo raftcached setup ": "setup",
        "ssh ": "setup",
        "": "cluster:readme",
    },
    "README.md": {"": "setup"},
    "../benches/README.md": {"": "developers"},
    "../fuzz/README.md": {"": "developers"},
    "../tests/libraries/README.md": {"": "developers"},
    "docker.md": {"docker compose ": "docker", "docker build ": "docker"},
    "growing.md": {"sudo raftcached grow ": "machines", "sudo raftcached shrink ": "machines"},
    "helm.md": {"": "helm"},
    "kubernetes.md": {
        "docker build ": "docker",
        "kubectl ": "kubectl",
        "sed ": "kubectl",
        "helm ": "kubectl",
    },
    "install.md": {
        "dist/build": "packages",
        "sudo apt ": "packages",
        "sudo rpm ": "packages",
        "sudo cp ": "packages",
    },
    "nodes.md": {"ssh ": "setup"},
    BY_HAND: {
        "raftcached ": "cluster:readme",
        "sudo useradd ": "packages",
        "sudo install ": "packages",
        "sudo systemctl ": "packages",
    },
    "operating/all-nodes-down.md": {"": "packages"},
    "backups.md": {"sudo systemctl ": "packages"},
    "operating/backup-is-old.md": {"sudo systemctl ": "packages"},
    "operating/certificate-expires.md": {
        "rm certs/": "cluster:operators_day",
        "raftcached cert issue ": "cluster:operators_day",
    },
    "operating/items-are-evicted.md": {"raftcached status": "monitoring"},
    "operating/items-differ.md": {"": "packages"},
    "operating/many-elections.md": {"": "packages"},
    "operating/not-watched.md": {"raftcached status": "monitoring"},
    "operating/pages-fail.md": {"raftcached status": "monitoring"},
    "operating/one-node-down.md": {
        "sudo systemctl ": "packages",
        "sudo raftcached member remove ": "cluster:operators_day",
    },
    "operating/replace-a-machine.md": {
        "ssh ": "setup",
        "sudo systemctl ": "packages",
        "sudo raftcached member remove ": "cluster:operators_day",
    },
    "operating/two-nodes-down.md": {"sudo systemctl ": "packages"},
    "operating/upgrade.md": {"": "upgrade:package"},
    "sessions/django.md": {"python3 -m pip ": "python:table"},
    "sessions/express.md": {"npm ": "node:table"},
    "sessions/flask.md": {"python3 -m pip ": "python:table"},
    "sessions/laravel.md": {"composer ": "php:sites"},
    "sessions/php.md": {"sudo install ": "php:sites"},
    "sessions/rails.md": {"": "ruby:table"},
    "sessions/spring.md": {"for jar ": "tomcat-manager:tomcats"},
    "sessions/symfony.md": {"composer ": "php:sites"},
    "sessions/tomcat.md": {"install -D ": "tomcat-manager:tomcats", "": "tomcats"},
    "several-clusters.md": {"": "applications"},
    "testing.md": {"": "developers"},
}

# These stages notice a new command themselves. For any other stage, a prefix stands for one
# command, or for as many as COUNTS says.
SELF_CHECKING = {
    "applications",
    "cluster:readme",
    "developers",
    "docker",
    "helm",
    "kubectl",
    "packages",
    "setup",
}
COUNTS = {
    ("growing.md", "sudo raftcached grow "): 3,
    ("operating/upgrade.md", ""): 6,
    ("sessions/laravel.md", "composer "): 2,
    ("sessions/rails.md", ""): 5,
    ("sessions/symfony.md", "composer "): 2,
    ("sessions/tomcat.md", ""): 7,
}


def commands_in(text: str) -> list[str]:
    """The commands in the shell blocks of a text, without comments. A loop is one command."""
    script = "".join(textwrap.dedent(block) for block in BLOCK.findall(text))
    script = re.sub(r" *\\\n *", " ", script)
    script = re.sub(r"\|\n *", "| ", script)
    script = re.sub(r"(?m)^# .*|  +# .*", "", script)
    return [command for command in re.split(r"\n(?! |done\b)", script) if command]


def commands(heading: str, page: str) -> list[str]:
    """The shell commands of one chapter of a page."""
    chapter = (ROOT / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return commands_in(chapter)


def documents() -> dict[str, str]:
    """The text of each Markdown file that git tracks, by page."""
    files = subprocess.check_output(["git", "ls-files", "*.md"], cwd=ROOT, text=True)
    paths = (ROOT / file for file in files.splitlines())
    return {os.path.relpath(path, DOCS): path.read_text() for path in paths}


def by_hand() -> list[str]:
    """The commands that create the secrets, start a node, show the status and start an agent."""
    return commands("Run the processes", f"docs/{BY_HAND}")


class Pages:
    """Hands out each command of the pages once, and knows which commands are left."""

    def __init__(self) -> None:
        self.left = {page: commands_in(text) for page, text in documents().items()}

    def take(self, page: str, prefix: str, suffix: str = "") -> str:
        """The page's next command with this prefix and suffix."""
        for command in self.left[page]:
            if command.startswith(prefix) and command.endswith(suffix):
                self.left[page].remove(command)
                return command
        raise LookupError(f"docs/{page} has no further command that begins with `{prefix}`")

    def take_listed(self) -> dict[str, list[tuple[str, str]]]:
        """Takes the commands that ELSEWHERE lists, and returns pages and commands by stage."""
        listed: dict[str, list[tuple[str, str]]] = {}
        for page, prefixes in ELSEWHERE.items():
            for prefix, stage in prefixes.items():
                count = COUNTS.get((page, prefix), 1)
                if stage in SELF_CHECKING:
                    count = max(1, sum(line.startswith(prefix) for line in self.left[page]))
                for _ in range(count):
                    listed.setdefault(stage, []).append((page, self.take(page, prefix)))
        return listed

    def check_rest(self) -> None:
        """Fails unless ELSEWHERE lists exactly the commands that are left."""
        self.take_listed()
        rest = [f"docs/{page}: {line}" for page, lines in self.left.items() for line in lines]
        if rest:
            raise LookupError(
                f"no test runs {rest}: type it in operating.py or give it to a stage in shown.py"
            )


if __name__ == "__main__":
    for page, command in Pages().take_listed()[sys.argv[1]]:
        print(f"{page}: {command}")
