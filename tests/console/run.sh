#!/bin/bash
# Looks at the console in a headless Chromium, while clients are busy and nodes are killed.
#
# usage: tests/console/run.sh          ends with "N passed, N failed"
#        tests/console/run.sh DIR      also saves the pictures of the manual in DIR
#
# shards.py looks at two shards, of which one dies. failures.py follows the advice in each failure.
# CONSOLE_PAGE=crates/raftcached/src/run/admin/console.html tries out a change without a build.
set -uo pipefail

cd "$(dirname "$0")/../.." || exit 1
export RAFTCACHED_BIN="${RAFTCACHED_BIN:-${CARGO_TARGET_DIR:-$PWD/target}/release/raftcached}"
exec python3 tests/console/look.py "$@"
