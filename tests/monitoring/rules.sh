#!/bin/bash
# Each alert has a page for operators, and fires when it should and no more.
#
# usage: tests/monitoring/rules.sh
#
# It needs promtool, and no cluster.
set -uo pipefail

cd "$(dirname "$0")/../.." || exit 1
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
