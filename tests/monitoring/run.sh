#!/bin/bash
# Each alert has a page for operators, and fires when it should and no more. A real Prometheus
# watches a cluster: every query of the dashboard finds data, and the alerts fire when their causes
# are there.
#
# usage: tests/monitoring/run.sh
#
# It needs prometheus and python3, and ends with "N passed, N failed".
set -uo pipefail

cd "$(dirname "$0")/../.." || exit 1
export RAFTCACHED_BIN="${RAFTCACHED_BIN:-${CARGO_TARGET_DIR:-$PWD/target}/release/raftcached}"
promtool check rules dist/monitoring/alerts.yml || exit 1
promtool test rules tests/monitoring/*_test.yml || exit 1
pages=$(sed -n 's/^ *runbook: //p' dist/monitoring/alerts.yml)
if [ "$(grep -c 'alert: ' dist/monitoring/alerts.yml)" != "$(wc -l <<< "$pages")" ]; then
    echo "an alert has no runbook"
    exit 1
fi
for page in $pages; do
    [ -f "$page" ] || { echo "$page is missing"; exit 1; }
done
PYTHONPATH=tests/shared exec python3 tests/monitoring/watch.py
