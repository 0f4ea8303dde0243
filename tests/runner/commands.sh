#!/bin/bash
# The commands of tests/stages.txt that take more than a line. Sourced by tests/run.
#
# cargo is called without `--package` where possible, because the selected packages determine the
# features of dependencies, and other features mean another build.
: "${target:?}" "${scratch:?}"

# cargo with overflow checks and debug assertions. Stages share this one build.
checked() {
    CARGO_TARGET_DIR="$target/checked" CARGO_BUILD_BUILD_DIR="$target" \
        cargo --config tests/checked.toml "$@"
}

# Builds both in one call, so that neither waits for the other.
build() { checked build --release --locked --bin raftcached --test cluster; }

# Runs a command with RAFTCACHED_BIN set. Unless the user names a binary, it is built once per run.
with_binary() {
    if [ -z "${RAFTCACHED_BIN:-}" ] && [ ! -e "$scratch/built" ]; then
        checked build --release --locked --bin raftcached || return 1
        touch "$scratch/built"
    fi
    RAFTCACHED_BIN="${RAFTCACHED_BIN:-$target/checked/release/raftcached}" "$@"
}

build_dist() {
    cargo build --profile dist --locked --package raftcached --package cluster-benches --bins
}

# The full form of a stage that tests capacity runs the program that users get, unless
# RAFTCACHED_BIN is set. The checked build needs almost twice the CPU time, and its larger code
# adds about 9 MiB to the resident size.
dist_in_full() {
    if [ -n "${QUICK:-}${RAFTCACHED_BIN:-}" ]; then
        "$@"
    else
        build_dist && RAFTCACHED_BIN="$target/dist/raftcached" "$@"
    fi
}

# unit_tests [OPTION...] runs every test target except the cluster tests.
unit_tests() {
    local file targets=(--lib --bins)
    for file in {crates/*,benches}/tests/{*.rs,*/main.rs}; do
        [ ! -e "$file" ] || targets+=(--test "$(basename "${file%/main.rs}" .rs)")
    done
    SIM_TEST_SEEDS=3 checked test --release --locked --no-fail-fast "${targets[@]}" "$@"
}

# Builds the cluster tests once per run: $scratch/cluster runs them, $scratch/names lists them.
build_cluster_tests() {
    local program
    [ ! -s "$scratch/names" ] || return 0
    program=$(checked test --release --locked --no-run --test cluster \
        --message-format json-render-diagnostics |
        sed -n 's/.*"executable":"\([^"]*\/cluster-[0-9a-f]*\)".*/\1/p') || return 1
    ln -sf "$program" "$scratch/cluster"
    "$program" --list --format terse | sed -n 's/: test$//p' > "$scratch/names"
}

# cluster [[--except] PATTERN...] runs the tests of the stage's file, one process at a time. Regular
# expressions select or omit tests by name, and ONLY overrides them.
cluster() {
    local module=${stage:?} output="$scratch/output-$stage" name status pattern invert=()
    module=${module#cluster:}
    [ -z "${ONLY:-}" ] || set -- "$ONLY"
    [ "${1:-}" != --except ] || { invert=(--invert-match) && shift; }
    pattern=$(IFS='|' && echo "$*")
    with_binary build_cluster_tests || return 1
    grep "^$module::" "$scratch/names" | grep -E "${invert[@]}" -e "$pattern" | while read -r name; do
        with_binary env --chdir tests "$scratch/cluster" --include-ignored --nocapture --exact "$name" \
            < /dev/null 2>&1 | tee "$output" | sed -u -E "/^(running 1 test|test result: |\$)|$SKIP/d"
        status=${PIPESTATUS[0]}
        judge_test "$name" "$status" "$output"
    done || { echo "FAILED: $module has no tests${pattern:+ like $pattern}: is it a module of main.rs?" && return 1; }
}

# install_source NAME[=VERSION] installs a server of conda-forge into a directory with that name.
install_source() {
    [ -e "$target/sources/$1/bin/${1%=*}" ] ||
        micromamba create --quiet --yes --prefix "$target/sources/$1" --channel conda-forge "$1"
}

beside_valkey() {
    local alias="$target/sources/valkey-server/as-redis"
    install_source valkey-server && mkdir -p "$alias" && ln -sf ../bin/valkey-server "$alias/redis-server" &&
        PATH="$alias:$PATH" stage=cluster:redis cluster
}

beside_redis_versions() {
    local package prefix except status=0
    for package in redis-server={6.2,8.8} valkey-server=9.1; do
        prefix="$target/sources/$package" except=()
        install_source "$package" || return 1
        mkdir -p "$prefix/as-redis" && ln -sf "../bin/${package%=*}" "$prefix/as-redis/redis-server"
        [ "$package" != redis-server=6.2 ] || except=(--except fields_with_a_ttl)
        echo "$package"
        PATH="$prefix/as-redis:$PATH" cluster "${except[@]}" || status=1
    done
    return "$status"
}

# Tests the ARM64 program of the release, or ARM64_BIN, beside the build under test and alone.
on_arm64() {
    local program=${ARM64_BIN:-$scratch/bin/raftcached} emulated="$scratch/raftcached"
    if [ -z "${ARM64_BIN:-}" ]; then
        dist/build --release || return 1
        tar -xf "$target"/packages/release/*-aarch64-linux.tar.gz -C "$scratch" --strip-components 1 || return 1
    fi
    program=$(realpath -e "$program") || return 1
    # An emulated node is too slow for the default timing. The default CPU of qemu has pointer
    # authentication, which is slower still.
    cat > "$emulated" << END
#!/bin/bash
export RAFTCACHED_HEARTBEAT=100 RAFTCACHED_ELECTION_TIMEOUT=500..750 RAFTCACHED_DETECT_SLOW_NODES=false
exec qemu-aarch64 -cpu neoverse-n1 -L /usr/aarch64-linux-gnu ${program@Q} "\$@"
END
    chmod +x "$emulated"
    FOREIGN_BIN=$emulated cluster &&
        RAFTCACHED_BIN=$emulated ROUNDS=${ROUNDS:-10} REQUEST_PERIOD_MS=${REQUEST_PERIOD_MS:-200} \
            stage=cluster:failover cluster a_killed_leader
}

# Kills a leader under the programs that users install: that of the release's package, and that of
# the manual's `cargo install`, which builds the last commit without .cargo/config.toml.
as_installed() {
    local install program
    read -ra install < <(grep -o 'cargo install [^`]*' docs/install.md) ||
        { echo "FAILED: docs/install.md shows no cargo install" && return 1; }
    dist/build --release &&
        dpkg-deb --extract "$target"/packages/release/*_"$(dpkg --print-architecture)".deb "$scratch/deb" &&
        env --chdir "$scratch" --unset CARGO_TARGET_DIR CARGO_INSTALL_ROOT="$scratch/cargo" \
            "${install[@]/#URL/"file://$PWD"}" || return 1
    for program in "$scratch"/{deb/usr,cargo}/bin/raftcached; do
        echo "$program"
        RAFTCACHED_BIN=$program stage=cluster:procedures cluster leader_kill::{untroubled,slow_dns} || return 1
    done
}

check_expected_failures() {
    local name text reason status=0
    build_cluster_tests || return 1
    while IFS='|' read -r name text reason; do
        grep -qxF "$name" "$scratch/names" && [ -n "$text" ] && [ -n "$reason" ] && continue
        echo "FAILED: tests/expected-failures.txt: $name is not a test, or lacks a text or a reason"
        status=1
    done < <(rows tests/expected-failures.txt)
    return "$status"
}

checked_sim() { checked run --release --locked --bin sim -- "$@"; }

search_seeds() {
    local seeds="${SIM_SEEDS:-300}" twice=16 status=0
    [ -z "${QUICK:-}" ] || seeds="${SIM_SEEDS:-24}" twice=4
    # A second run shows that the simulation is deterministic, for which a few seeds are enough.
    checked_sim --seeds "0..$twice" --twice || status=1
    checked_sim --seeds "0..$((twice * 2 / 3))" --moves --twice || status=1
    # sim:smoke has the first seeds.
    checked_sim --seeds "20..$seeds" --replay crates/sim/regressions || status=1
    checked_sim --seeds "$((twice * 2 / 3))..$((seeds / 2))" --moves || status=1
    checked_sim --seeds 0..2 --drill stale-map || status=1
    return "$status"
}

# The variable compiles the planted bugs in; the next build without it removes them.
search_canaries() {
    RAFTCACHED_CANARIES=1 checked_sim --canaries --seeds 0..3000 &&
        RAFTCACHED_CANARIES=1 checked_sim --canaries --seeds 0..2000 --moves
}

# For code that runs for a moment.
unoptimized() { CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_DEBUG=false "$@"; }

# Type-checks without generating code, installing cargo-fuzz or compiling libFuzzer.
check_fuzz_targets() {
    CARGO_TARGET_DIR="$target" cargo clippy --config tests/fuzz-lint.toml --release --locked \
        --manifest-path fuzz/Cargo.toml -- -D warnings
}

check_purity() {
    local crate tree
    for crate in protocol engine; do
        tree=$(cargo tree --locked --package "$crate" --edges normal --prefix none) || return 1
        if grep -E '^(tokio|rand|openraft|tonic)([-_ ]|$)' <<< "$tree"; then
            echo "FAILED: $crate depends on the crates above"
            return 1
        fi
    done
    for crate in transport client; do
        tree=$(cargo tree --locked --package "$crate" --edges normal --prefix none) || return 1
        if grep '^openraft' <<< "$tree"; then
            echo "FAILED: $crate depends on the crates above"
            return 1
        fi
    done
    # Code cannot name a crate that its manifest lacks.
    if grep '^[^#]*openraft[-a-z]*\(\.workspace\)\? *=' {crates/*,benches,fuzz,tests}/Cargo.toml |
        grep -v '^crates/consensus/'; then
        echo "FAILED: only consensus may name openraft"
        return 1
    fi
}

# Packages and images take their version from the binary. Helm needs a literal copy.
check_version() {
    local version
    version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
    diff <(printf '%s\n' {version:,appVersion:,raftcached}" $version") <(
        grep -E '^(version|appVersion):' dist/helm/raftcached/Chart.yaml
        with_binary bash -c '"$RAFTCACHED_BIN" --version' | cut -d ' ' -f 1,2
    )
}

# Uses the Redis of the published figures, because the part `bulk` cannot use that of Debian 12.
bench() {
    local redis=redis-server=8.8
    install_source "$redis" && build_dist &&
        "$target/dist/cluster-benches" --quick --raftcached "$target/dist/raftcached" \
            --redis "$target/sources/$redis/bin/redis-server"
}
