#!/bin/bash
# Checks every third-party crate for its licence, its dependents, its source and advisories.
# deny.toml says what is allowed.
#
# usage: tests/deny.sh
#
# The advisory database is fetched into ADVISORY_DB (default: ~/.cargo/advisory-dbs). If it is
# unreachable, an earlier copy is used; without one, advisories are skipped.
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
cd "$root"
tools="${CARGO_TARGET_DIR:-$root/target}/tools"
export PATH="$tools/bin:$PATH"
CARGO_DENY_VERSION=0.20.2

# Build cargo-deny with little optimization, because it runs only once.
if [ "$(cargo deny --version 2> /dev/null)" != "cargo-deny $CARGO_DENY_VERSION" ]; then
    env CARGO_PROFILE_RELEASE_LTO=off CARGO_PROFILE_RELEASE_OPT_LEVEL=1 \
        CARGO_PROFILE_RELEASE_CODEGEN_UNITS=16 \
        cargo install cargo-deny --locked --version "$CARGO_DENY_VERSION" --root "$tools"
fi
# Fetch the crates of all platforms, because cargo reads each manifest of the lock file.
cargo fetch --quiet --locked

config=$(mktemp /tmp/deny.XXXXXX.toml)
trap 'rm -f "$config"' EXIT
databases="${ADVISORY_DB:-${CARGO_HOME:-$HOME/.cargo}/advisory-dbs}"
sed "s|^\[advisories\]|&\ndb-path = \"$databases\"|" deny.toml > "$config"

passed=0
failed=0
check() {
    if cargo deny --offline --locked --config "$config" check --hide-inclusion-graph "$1"; then
        passed=$((passed + 1))
    else
        failed=$((failed + 1))
    fi
}

for what in licenses bans sources; do check "$what"; done
cargo deny --config "$config" fetch db || echo "cannot update the advisory database"
if compgen -G "$databases/advisory-db-*/crates" > /dev/null; then
    check advisories
else
    echo "SKIPPED: the advisory database is unreachable, and $databases has no copy"
fi
echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
