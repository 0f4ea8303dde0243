#!/bin/bash
# Types the commands of the documents on bare machines, each with its own network and file system.
# checks.py follows the manual steps and docs/growing.md with late packets, slow disks and wrong clocks.
# operating.py follows the other pages, and shown.py names the stages of all remaining commands.
# Ordinary users type the commands, with sudo only where a page has it.
#
# usage: tests/machines/run.sh [checks] [operating] [applications] [setup] [setup_faults]
#        OLD_COMMIT=COMMIT OLD_BIN=FILE tests/machines/run.sh upgrade
#
# upgrade.py follows the upgrade runbook from a release, on machines with systemd. The stage
# upgrade:package provides that release. applications.py follows docs/several-clusters.md
# with two PHP sites, and also needs systemd, php and prometheus. setup.py follows the path to
# production with systemd and php, and setup_faults.py disturbs it; QUICK=1 shortens both.
#
# All processes, networks and files are in namespaces that end with the test. It needs root, iproute2,
# iptables, libfaketime, memcached, nc, curl, openssl, git, sudo, a C compiler and python3. Each part
# ends with "N passed, N failed".
set -uo pipefail

cd "$(dirname "$0")/../.." || exit 1
target="${CARGO_TARGET_DIR:-$PWD/target}"
RAFTCACHED_BIN=$(realpath "${RAFTCACHED_BIN:-$target/release/raftcached}") || exit 1
export RAFTCACHED_BIN
if ! unshare --mount --net --pid --fork true 2> /dev/null; then
    echo "SKIPPED: this machine gives no namespaces"
    exit 0
fi
status=0
[ "$#" != 0 ] || set -- checks operating
for part in "$@"; do
    PYTHONPATH=tests/shared:tests/kubernetes:tests/stores no_proxy=127.0.0.1 \
        unshare --mount --net --pid --fork --kill-child --mount-proc \
        python3 "tests/machines/$part.py" || status=1
done
exit "$status"
