#!/bin/bash
# Checks everything that is not Rust: shellcheck for bash, ruff and mypy for Python, gofmt and go vet
# for Go, ESLint for JavaScript, and actionlint for the workflows.
#
# usage: tests/scripts.sh
#
# Each tracked file is checked, unless it is in OLDER. The check needs python3, pip, shellcheck, go
# and npm, and ends with "N passed, N failed".
set -uo pipefail

cd "$(dirname "$0")/.." || exit 1
# These files are older than the checks. Add none.
OLDER=(
    fuzz/pick.py
    tests/clients/bridges/{bmemcached_,bridge,dalli5,pylibmc_,pymemcache_}.py
    tests/clients/{checks,driver,memcached_tool,outage,speaker,text,variants}.py
    tests/conformance/{conformance,suite}.py
    tests/docker/{base-images.sh,sessions.py,shop.py}
    tests/{msm/judge,shared/cluster,tomcat/compare}.py
    tests/stores/{apps/django,apps/flask,driver,scenario,stores,users}.py
)

tools=$(realpath -m "${CARGO_TARGET_DIR:-target}/tools")
python="$tools/python-checks" node="$tools/javascript-checks"
[ -x "$python/bin/ruff" ] ||
    python3 -m pip install -qq --no-compile --target "$python" \
        ruff==0.17.8 mypy==2.5.0 types-PyYAML==6.0.12.20261230 || exit 1
[ -x "$node/node_modules/.bin/eslint" ] ||
    npm install --loglevel error --no-audit --no-fund --ignore-scripts --prefix "$node" \
        eslint@10.17.0 @eslint/js@10.0.1 globals@17.16.0 || exit 1
[ -x "$tools/actionlint" ] ||
    GOBIN="$tools" go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12 || exit 1
export PYTHONPATH="$python" MYPYPATH=tests/shared:tests/kubernetes NODE_PATH="$node/node_modules"

passed=0
failed=0
check() {
    if "$@"; then
        passed=$((passed + 1))
    else
        failed=$((failed + 1))
    fi
}

# The packages for Node.js and Python have checks of their own, with their frameworks installed.
tracked() {
    git ls-files "$@" | grep -vE '^integrations/(node|python)/.*\.(m?js|py)$' |
        grep -vxFf <(printf '%s\n' "${OLDER[@]}")
}

# over PATTERN COMMAND... runs a command with the files that match.
over() { tracked "$1" | xargs "${@:2}"; }

is_go_formatted() {
    local changes
    changes=$(over '*.go' gofmt -d) && [ -z "$changes" ] && return 0
    echo "$changes"
    return 1
}

mapfile -t scripts < <(tracked '*.sh' tests/run tests/quick .ci/run dist/{build,check-tag,image,notices} \
    'integrations/*/build' 'integrations/*/check')
# SC2016 is off, because many scripts pass code to another shell in single quotes.
check shellcheck --external-sources --exclude=SC2016 "${scripts[@]}"

# tests/packages/run.sh copies two files to machines that have only the Python of Debian 12.
versions=(--target-version py315
    --config 'per-file-target-version = { "tests/{packages/connections,shared/processes}.py" = "py311" }')
check over '*.py' "$python/bin/ruff" check "${versions[@]}" --quiet --line-length 110 \
    --select ANN,B,E,F,I,RUF,UP,W --ignore ANN401,RUF005
check over '*.py' "$python/bin/ruff" format "${versions[@]}" --quiet --line-length 100 --check
for folder in $(over '*.py' dirname | sort -u); do
    # mypy checks one folder at a time, because folders have modules of the same names.
    options=()
    # Applications are named after their frameworks, which are not installed here.
    [[ $folder != tests/stores/apps && $folder != tests/libraries/python ]] ||
        options=(--follow-imports=skip --allow-untyped-decorators)
    check over ":(glob)$folder/*.py" python3 -m mypy --strict --follow-imports=silent \
        --ignore-missing-imports --cache-dir="$python/cache" --disable-error-code=misc \
        --disable-error-code=no-any-return --disable-error-code=no-untyped-call "${options[@]}"
done

check is_go_formatted
for folder in $(over '*/go.mod' dirname); do
    # One module only pins a tool. The other has many libraries, and is vetted when it is installed.
    [[ $folder == tests/exporter || $folder == tests/stores/apps/go ]] || check env --chdir "$folder" go vet ./...
done

mapfile -t scripts < <(tracked '*.js' '*.mjs' '*.html')
check "$node/node_modules/.bin/eslint" --config tests/eslint.config.js --max-warnings 0 "${scripts[@]}"
check "$tools/actionlint"
echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
