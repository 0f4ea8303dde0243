#!/bin/bash
# Checks the files that `dist/build --release` has written. The first fault ends the check.
set -euxo pipefail

cd "$(dirname "$0")/../.."
release=$(realpath -e "${CARGO_TARGET_DIR:-target}/packages/release")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

[ "$(cd "$release" && sha256sum raftcached*)" = "$(< "$release/SHA256SUMS")" ]
tar -xf "$release"/raftcached-[0-9]*.tgz -C "$scratch"
diff -r dist/helm/raftcached "$scratch/raftcached"

# Prints the lines of all files in a folder, without the markup and targets of links.
text_in() {
    (cd "$1" && grep -ran '' .) | LC_ALL=C sed -E 's/\[([^][]*)\]\([^)]*\)/\1/g; s/ \(source: [^)]*\)//g' |
        LC_ALL=C sort
}

# The manual differs from its source only in the targets of links, and each link leads to a file.
check_manual() {
    local page link
    diff -a <(text_in docs) <(text_in "$1/docs")
    grep -roP --include '*.md' '\]\(\K[^:#)]+(?=[#)])' "$1" | while IFS=: read -r page link; do
        test -e "${page%/*}/$link" || { echo "$page: dead link to $link" && exit 1; }
    done
}

# check_platform CPU DEBIAN_ARCHITECTURE ELF_MACHINE
check_platform() {
    local deb=("$release"/*_"$2".deb) rpm=("$release"/*."$1".rpm) tree
    mkdir "$scratch/$1"
    tar -xf "$release"/*-"$1"-linux.tar.gz -C "$scratch/$1" --strip-components 1
    dpkg-deb --extract "${deb[@]}" "$scratch/$2"
    mkdir "$scratch/$1.rpm"
    rpm2archive - < "${rpm[0]}" | tar -xz -C "$scratch/$1.rpm"
    for tree in "$scratch/$1" "$scratch/$2/usr" "$scratch/$1.rpm/usr"; do
        test -x "$tree/bin/raftcached"
        readelf --file-header "$tree/bin/raftcached" | grep "Machine:.*$3"
        diff -r --exclude prometheus.yml dist/monitoring "$tree/share/raftcached/monitoring"
        check_manual "$tree/share/doc/raftcached"
        zgrep -c '^==== ring' "$tree"/share/*/raftcached/notices.gz
    done
    diff -r "$scratch/$2/lib/systemd" "$scratch/$1.rpm/usr/lib/systemd"
    sed -i 's|/usr/local/bin/|/usr/bin/|' "$scratch/$1"/lib/systemd/system/*
    diff -r "$scratch/$2/lib/systemd" "$scratch/$1/lib/systemd"
    test -s "$scratch/$1/share/zsh/site-functions/_raftcached"
    dpkg --compare-versions 2.28 ge "$(dpkg-deb --field "${deb[@]}" Depends | grep -oP 'libc6 \(>= \K[0-9.]+')"
    lintian --fail-on error,warning "${deb[@]}"
}

# The session libraries have the version of the program, and need nothing from the checkout.
check_libraries() {
    local version jar handler
    version=$(sed -n 's/^appVersion: //p' "$scratch/raftcached/Chart.yaml")
    jar="$release/raftcached-tomcat-$version.jar" handler="$release/raftcached-session-$version.php"
    # Class files of version 52 run on Java 8.
    javap -verbose -classpath "$jar" raftcached.tomcat.SessionManager | grep 'major version: 52$'
    diff /dev/null <(jar --list --file "$jar" | grep -vE '^(raftcached|META-INF)/')
    jar --list --file "$release/raftcached-spring-boot-starter-$version.jar" | grep '[.]imports$'
    [ "$(php -d "auto_prepend_file=$handler" -d session.save_path="$scratch/socket" \
        <<< '<?php echo session_module_name();')" = user ]
    python3 -m zipfile --extract "$release/raftcached-session-php-$version.zip" "$scratch/composer"
    diff -r integrations/php/src "$scratch/composer/src"
    grep -F "\"version\": \"$version\"" "$scratch/composer/composer.json"
    tar -xf "$release/raftcached-node-$version.tgz" -C "$scratch"
    diff -r integrations/node/src "$scratch/package/src"
    python3 -m zipfile --extract "$release/raftcached-$version-py3-none-any.whl" "$scratch/wheel"
    diff -r --exclude __pycache__ integrations/python/src/raftcached "$scratch/wheel/raftcached"
    gem unpack "$release/raftcached-$version.gem" --target "$scratch"
    diff -r integrations/ruby/lib "$scratch/raftcached-$version/lib"
}

check_libraries
check_platform x86_64 amd64 X86-64
check_platform aarch64 arm64 AArch64
