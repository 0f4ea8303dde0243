#!/bin/bash
# Prints the root folder of a minimal Debian, which it bootstraps once.
#
# usage: tests/packages/debian.sh SUITE
set -euo pipefail

cd "$(dirname "$0")/../.."
. tests/shared/cached.sh

bootstrap() {
    mmdebstrap --quiet --variant=apt --dpkgopt=force-unsafe-io \
        --include=systemd,dbus,sudo,passwd,mount,iproute2,procps,curl,python3 \
        --include=libfaketime,needrestart,rpm "$(basename "$1")" "$1" http://deb.debian.org/debian
}

root=$(realpath -m "${CARGO_TARGET_DIR:-target}/debian/$1")
cached "$root" bootstrap tests/packages/debian.sh >&2
echo "$root"
