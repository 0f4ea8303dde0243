#!/bin/bash
# A real Prometheus watches a cluster: every query of the dashboard finds data, and the alerts fire
# when their causes are there.
#
# usage: tests/monitoring/run.sh
#
# It needs prometheus and python3, and ends with "N passed, N failed".
set -uo pipefail

cd "$(dirname "$0")/../.." || exit 1
export RAFTCACHED_BIN="${RAFTCACHED_BIN:-${CARGO_TARGET_DIR:-$PWD/target}/release/raftcached}"
PYTHONPATH=tests/shared exec python3 tests/monitoring/watch.py
