#!/bin/bash
# Checks the scripts of the tests: shellcheck for those in bash, ruff and mypy for those in Python.
#
# usage: tests/scripts.sh
#
# The scripts in OLDER are exempt. The check needs python3, pip and shellcheck, and ends with "N
# passed, N failed".
set -uo pipefail

cd "$(dirname "$0")/.." || exit 1
OLDER=':!tests/docker/base-images.sh'
PYTHON=(tests/machines tests/kubernetes tests/console tests/monitoring tests/stores/{locks,slow})

tools="${CARGO_TARGET_DIR:-$PWD/target}/tools/python-checks"
if [ ! -x "$tools/bin/ruff" ]; then
    python3 -m pip install -qq --target "$tools" ruff==0.15.0 mypy==1.19.1 types-PyYAML || exit 1
fi
export PYTHONPATH="$tools" MYPYPATH=tests/shared:tests/kubernetes

passed=0
failed=0
check() {
    if "$@"; then
        passed=$((passed + 1))
    else
        failed=$((failed + 1))
    fi
}

mapfile -t scripts < <(git ls-files '*.sh' tests/run tests/quick .ci/run dist/image "$OLDER")
# SC2016 is off, because many scripts pass code to another shell in single quotes.
check shellcheck --external-sources --exclude=SC2016 "${scripts[@]}"
check "$tools/bin/ruff" check --quiet --line-length 110 --select ANN,B,E,F,I,RUF,UP,W --ignore ANN401,RUF005 "${PYTHON[@]}"
check "$tools/bin/ruff" format --quiet --line-length 100 --check "${PYTHON[@]}"
for folder in "${PYTHON[@]}"; do
    # mypy checks one folder at a time, because folders have modules of the same names.
    check python3 -m mypy --strict --follow-imports=silent --ignore-missing-imports --cache-dir="$tools/cache" \
        --disable-error-code=misc --disable-error-code=no-any-return \
        --disable-error-code=no-untyped-call "$folder"/*.py
done
echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
