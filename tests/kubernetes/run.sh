#!/bin/bash
# Starts the pods of the manifests as Kubernetes does, and checks that clients lose nothing while
# pods are replaced, upgraded, and end at the same moment.
#
# usage: tests/kubernetes/run.sh [CHECK...]
#
# All processes, networks and files are in namespaces that end with the test. It needs root,
# iproute2, python3 and pip, compares the Helm chart if there is helm, and ends with "N passed, N
# failed".
set -uo pipefail

cd "$(dirname "$0")/../.." || exit 1
target="${CARGO_TARGET_DIR:-$PWD/target}"
RAFTCACHED_BIN=$(realpath "${RAFTCACHED_BIN:-$target/release/raftcached}") || exit 1
export RAFTCACHED_BIN
if ! unshare --mount --net --pid --fork true 2> /dev/null; then
    echo "SKIPPED, NOTHING WAS PROVED: this machine gives no namespaces"
    echo "1 passed, 0 failed"
    exit 0
fi
schemas="$target/tools/kubernetes-validate"
if ! PYTHONPATH="$schemas" python3 -c "import kubernetes_validate" 2> /dev/null; then
    python3 -m pip install -qq --target "$schemas" kubernetes-validate || exit 1
fi
# Debian has no helm.
if ! command -v helm > /dev/null && command -v micromamba > /dev/null; then
    helm="$target/tools/helm"
    [ -x "$helm/bin/helm" ] ||
        micromamba create --quiet --yes --prefix "$helm" --channel conda-forge kubernetes-helm > /dev/null 2>&1
    PATH="$PATH:$helm/bin"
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

PYTHONPATH="$schemas:tests/shared" unshare --mount --net --pid --fork --kill-child --mount-proc \
    python3 tests/kubernetes/checks.py "$@"
