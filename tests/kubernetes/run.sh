#!/bin/bash
# Starts the pods of the manifests as Kubernetes does, and checks that clients lose nothing while
# pods are replaced, upgraded, and end at the same moment.
#
# usage: tests/kubernetes/run.sh [CHECK...]
#        tests/kubernetes/run.sh page | quorum | production [PART...]
#
# `page` types the commands of docs/kubernetes.md against a real control plane, which micromamba
# installs. `quorum` checks there that the scheduler and updates keep the quorum. `production`
# follows docs/helm.md there, and builds the last release unless RAFTCACHED_RELEASES has it. Its
# parts are new, sasl, text, upgrade, upgrade-with-disks and defaults.
# These three take minutes, and are not among the default checks.
#
# All processes, networks and files are in namespaces that end with the test. It needs root,
# iproute2, python3 and pip, compares the Helm chart if there is helm, and ends with "N passed, N
# failed".
set -uo pipefail

cd "$(dirname "$0")/../.." || exit 1
target="${CARGO_TARGET_DIR:-$PWD/target}"
RAFTCACHED_BIN=$(realpath "${RAFTCACHED_BIN:-$target/release/raftcached}") || exit 1
export RAFTCACHED_BIN
skip() {
    echo "SKIPPED: $1"
    exit 0
}
unshare --mount --net --pid --fork true 2> /dev/null || skip "this machine gives no namespaces"

if [ "$*" = page ] || [ "$*" = quorum ] || [ "${1-}" = production ]; then
    tools=$(realpath -m "$target/tools/control-plane")
    if [ ! -x "$tools/bin/prometheus" ]; then
        command -v micromamba > /dev/null || skip "micromamba is not installed"
        # The version is fixed, because control_plane.py needs one of its feature gates.
        # Debian's Prometheus cannot discover pods.
        micromamba create --quiet --yes --prefix "$tools" --channel conda-forge \
            kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm etcd openssl \
            prometheus || exit 1
    fi
    [ -d "$tools/python/yaml" ] ||
        python3 -m pip install -qq --target "$tools/python" websockets==17.4 PyYAML==6.0.5 || exit 1
    # The environment is empty, so that no variable points kubectl or helm to another cluster.
    environment=(-i "PATH=$tools/bin:$PATH" "RAFTCACHED_BIN=$RAFTCACHED_BIN"
        "PYTHONPATH=$tools/python:tests/shared:tests/machines:tests/stores")
    if [ "$1" = production ]; then
        commit=$(awk '!/^#/ { print $1 }' tests/versions.txt)
        old="${RAFTCACHED_RELEASES-}/raftcached-$commit"
        if [ ! -x "$old" ]; then
            old="$target/tools/$commit/bin/raftcached"
            [ -x "$old" ] || cargo install --locked --git "file://$PWD" --rev "$commit" \
                --root "$target/tools/$commit" raftcached || exit 1
        fi
        environment+=("OLD_COMMIT=$commit" "OLD_BIN=$(realpath "$old")")
    fi
    script=$1.py
else
    schemas="$target/tools/kubernetes-validate"
    if ! PYTHONPATH="$schemas" python3 -c "import kubernetes_validate" 2> /dev/null; then
        python3 -m pip install -qq --target "$schemas" kubernetes-validate || exit 1
    fi
    # Debian has no helm.
    if ! command -v helm > /dev/null && command -v micromamba > /dev/null; then
        helm="$target/tools/helm"
        [ -x "$helm/bin/helm" ] ||
            micromamba create --quiet --yes --prefix "$helm" --channel conda-forge kubernetes-helm
        PATH="$PATH:$helm/bin"
    fi
    environment=("PYTHONPATH=$schemas:tests/shared:tests/stores")
    script=checks.py
fi

# Cgroups limit the memory of pods, and outlive their processes. Version 1 has its own folder.
for groups in /sys/fs/cgroup/memory /sys/fs/cgroup; do
    export MEMORY_GROUP="$groups/kubernetes-test-$$"
    if mkdir "$MEMORY_GROUP" 2> /dev/null; then
        [ ! -e "$MEMORY_GROUP/cgroup.subtree_control" ] ||
            echo +memory > "$MEMORY_GROUP/cgroup.subtree_control" 2> /dev/null
        trap 'find "$MEMORY_GROUP" -depth -type d -exec rmdir {} +' EXIT
        break
    fi
done
[ -e "$MEMORY_GROUP/memory.max" ] || [ -e "$MEMORY_GROUP/memory.limit_in_bytes" ] ||
    echo "SKIPPED: without a memory cgroup, the limits of pods are not enforced"

unshare --mount --net --pid --fork --kill-child --mount-proc \
    env "${environment[@]}" "MEMORY_GROUP=$MEMORY_GROUP" python3 "tests/kubernetes/$script" "$@"
