#!/bin/bash
# Runs the table of situations on our session libraries. README.md describes it.
#
# usage: run.sh [OPTION]... [STACK | LANGUAGE]...    see --help
set -euo pipefail
tests=$(cd "$(dirname "$0")/.." && pwd)
export PYTHONPATH="$tests/shared:$tests/stores:$tests/stores/slow:$tests/php:$tests/tomcat/manager"
exec python3 -uB "$tests/libraries/main.py" "$@"
