#!/bin/bash
# Installs the Debian packages that stages need. Sourced by tests/run.

as_root() {
    if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi
}

# PROGRAM=PACKAGE is satisfied by any PROGRAM on the path, which may be newer than Debian's.
missing_of() {
    local package
    for package in "$@"; do
        if [[ $package == *=* ]]; then
            command -v "${package%=*}" > /dev/null || echo "${package#*=}"
        else
            dpkg-query --show --showformat '${db:Status-Status}\n' "$package" 2> /dev/null |
                grep -qx installed || echo "$package"
        fi
    done
}

# Services do not start: a memcached on 11211 would be in the way, and docker/run.sh starts the
# engine that it needs.
install_packages() {
    local missing policy=/usr/sbin/policy-rc.d made=""
    mapfile -t missing < <(missing_of "$@")
    [ "${#missing[@]}" = 0 ] && return 0
    echo "installing Debian packages: ${missing[*]}"
    if [ ! -e "$policy" ]; then
        printf '#!/bin/sh\nexit 101\n' | as_root tee "$policy" > /dev/null || return 1
        as_root chmod 755 "$policy"
        made=yes
    fi
    (
        apt=(env DEBIAN_FRONTEND=noninteractive apt-get
            -o DPkg::Lock::Timeout=600 -o Acquire::Retries=3)
        as_root "${apt[@]}" update &&
            as_root "${apt[@]}" install -y --no-install-recommends "${missing[@]}"
    ) < /dev/null > "${logs:?}/install.log" 2>&1
    local status=$?
    [ -z "$made" ] || as_root rm -f "$policy"
    [ "$status" = 0 ] || tail -n 15 "$logs/install.log"
    return "$status"
}
