"""Writes the single PHP file and the Composer package of a release, reproducibly."""

import argparse
import json
import pathlib
import re
import zipfile

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PREAMBLE = "declare(strict_types=1);\n\nnamespace Raftcached\\Session;\n"
# PHP needs these before the classes that extend or implement them.
BASES = ("NativeHandler", "Pipeline")


def single_file(version: str) -> str:
    sources = sorted(HERE.glob("src/*.php"), key=lambda path: (path.stem not in BASES, path))
    classes = "".join(path.read_text(encoding="utf-8").split(PREAMBLE)[1] for path in sources)
    return (
        f"<?php\n\n// The session handler of raftcached {version}, for `auto_prepend_file`.\n"
        "// Generated from integrations/php/src. The manual is docs/sessions/php.md.\n"
        f"// SPDX-License-Identifier: MIT OR Apache-2.0\n\n{PREAMBLE}{classes}\n"
        "Handler::register();\n"
        "if (OtherPrepend::isDisplacedBy(__FILE__)) {\n    require OtherPrepend::$file;\n}\n"
    )


def write_package(target: pathlib.Path, version: str) -> None:
    sources = [HERE / "README.md", *HERE.glob("src/**/*.php"), *HERE.glob("config/*.php")]
    files = {str(path.relative_to(HERE)): path.read_bytes() for path in sources}
    files |= {path.name: path.read_bytes() for path in ROOT.glob("LICENSE-*")}
    # An artifact repository has no tags, from which Composer would take the version.
    manifest = json.loads((HERE / "composer.json").read_bytes()) | {"version": version}
    files["composer.json"] = json.dumps(manifest, indent=4).encode() + b"\n"
    with zipfile.ZipFile(target, "w") as archive:
        for name, content in sorted(files.items()):
            entry = zipfile.ZipInfo(name)
            entry.external_attr = 0o100644 << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)


def main() -> None:
    parser = argparse.ArgumentParser(prog="build", description=__doc__)
    parser.add_argument("directory", type=pathlib.Path)
    directory = parser.parse_args().directory
    manifest = (ROOT / "Cargo.toml").read_text(encoding="utf-8")
    version = re.findall(r'^version = "(.+)"', manifest, re.MULTILINE)[0]
    directory.mkdir(parents=True, exist_ok=True)
    (directory / f"raftcached-session-{version}.php").write_bytes(single_file(version).encode())
    write_package(directory / f"raftcached-session-php-{version}.zip", version)


if __name__ == "__main__":
    main()
