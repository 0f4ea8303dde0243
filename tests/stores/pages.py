"""The named code blocks of Markdown pages.

usage: pages.py FILE NAME    prints one block
"""

import pathlib
import re
import sys


def blocks(page: pathlib.Path) -> dict[str, str]:
    """The code after each line `<!-- block: NAME -->`, by name."""
    pattern = r"^<!-- block: (\S+) -->\n```\w+\n(.*?)^```$"
    return dict(re.findall(pattern, page.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL))


def block(page: pathlib.Path, name: str) -> str:
    return blocks(page)[name]


if __name__ == "__main__":
    print(block(pathlib.Path(sys.argv[1]), sys.argv[2]), end="")
