#!/bin/bash
# Stock clients with the settings of docs/without-an-agent.md, while a node's machine goes silent.
#
# usage: tests/direct/run.sh [service | unlucky | haproxy]...
#
# It needs root, installs the libraries into the target folder, and ends with "N passed, N failed".
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
if ! unshare --mount --net --pid --fork true 2> /dev/null; then
    echo "SKIPPED: this machine gives no namespaces"
    exit 0
fi
# shellcheck source=tests/shared/cached.sh
. tests/shared/cached.sh

install_jars() {
    mvn -q -B -f "$2" org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies \
        "-DoutputDirectory=$1"
}

cached "$target/direct/jars" install_jars tests/direct/pom.xml
cached "$target/direct/node" install_node tests/direct/package-lock.json
cached "$target/stores/python" install_python tests/stores/apps/requirements.txt
PYTHONPATH=tests/shared:tests/kubernetes:tests/stores exec \
    unshare --mount --net --pid --fork --kill-child --mount-proc \
    python3 -B tests/direct/main.py "$target" "$@"
