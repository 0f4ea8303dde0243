#!/bin/bash
# Builds a .deb of the program under test, installs it, starts the node that its configuration
# describes, and removes it. Plays bad boots and the operators' pages under systemd (boots.sh).
#
# usage: tests/packages/run.sh
#
# The test leaves no trace, because it runs in a copy-on-write view of the file system. It needs
# root and the tools of dist/build, and ends with "N passed, N failed".
set -uo pipefail

cd "$(dirname "$0")/../.." || exit 1
target="${CARGO_TARGET_DIR:-$PWD/target}"
program=$(realpath "${RAFTCACHED_BIN:-$target/release/raftcached}")
scratch=$(mktemp -d /tmp/raftcached-packages.XXXXXX)
boots=""
finish() {
    # The machine ends with its parent, which ignores milder signals.
    [ -z "$boots" ] || pkill -KILL --parent "$boots"
    rm -rf "$scratch"
}
trap finish EXIT
trap 'exit 130' INT TERM
passed=0 failed=0

# Runs a command; its output is shown if it fails.
check() {
    local what=$1
    shift
    if "$@" > "$scratch/said" 2>&1; then
        passed=$((passed + 1))
        echo "ok: $what"
    else
        failed=$((failed + 1))
        echo "FAILED: $what"
        cat "$scratch/said"
    fi
}

# Runs a script in its own mount and network namespaces, on an overlay of the root file system.
aside() {
    unshare --mount --net --pid --fork --kill-child bash -c '
        scratch=$1 script=$2
        mount -t tmpfs tmpfs "$scratch" && mkdir "$scratch"/{upper,work,root} &&
            mount -t overlay -o "lowerdir=/,upperdir=$scratch/upper,workdir=$scratch/work" overlay \
                "$scratch/root" &&
            mount -t proc proc "$scratch/root/proc" && mount --bind /dev "$scratch/root/dev" &&
            ip link set lo up && exec chroot "$scratch/root" bash -eux -c "$script"
    ' aside "$1" "$2"
}

# Runs a script as a service in a container whose first process is systemd, with a container's usual
# devices. systemd exits with the status of that service.
booted() {
    local status=0
    mkdir -p "$1/said/target/packages" && rm -f "$1/said/log"
    # systemd empties /tmp at boot, where the target folder may be.
    cp "$target"/packages/raftcached_*.deb "$1/said/target/packages"
    cp "$scratch/commands" tests/shared/processes.py tests/packages/connections.py "$1/said"
    unshare --mount --net --pid --uts --ipc --cgroup --fork --kill-child bash -eu -c '
        said=$1/said machine=$1/machine script=$2
        mount --make-rprivate / && mkdir -p "$machine" && mount -t tmpfs tmpfs "$machine"
        mkdir "$machine"/{upper,work,root} && root=$machine/root
        mount -t overlay -o "lowerdir=/,upperdir=$machine/upper,workdir=$machine/work" overlay "$root"
        mount -t proc proc "$root/proc" && mount -t sysfs sysfs "$root/sys"
        mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
        for directory in run dev; do mount -t tmpfs -o mode=755 tmpfs "$root/$directory"; done
        for device in null zero full random urandom tty; do
            touch "$root/dev/$device" && mount --bind "/dev/$device" "$root/dev/$device"
        done
        mkdir "$root"/dev/{pts,shm,mqueue}
        mount -t devpts -o newinstance,ptmxmode=0666 devpts "$root/dev/pts"
        ln -s pts/ptmx "$root/dev/ptmx" && ln -s /proc/self/fd "$root/dev/fd"
        mkdir "$root/said" && mount --bind "$said" "$root/said"
        printf "%s\n" "$script" > "$root/etc/script"
        printf "%s\n" "[Unit]" SuccessAction=exit-force FailureAction=exit-force "[Service]" \
            Type=oneshot StandardOutput=file:/said/log StandardError=inherit \
            "ExecStart=/bin/bash /etc/script" > "$root/etc/systemd/system/script.service"
        cd "$root" && mkdir before && pivot_root . before && umount --lazy /before
        ip link set lo up
        container=test exec chroot . /lib/systemd/systemd --system --unit=script.service
    ' booted "$1" "$2" || status=$?
    cat "$1/said/log"
    return "$status"
}

install_and_remove='
dpkg --install "'"$target"'"/packages/raftcached_*.deb
test "$(stat -c "%U %a" /etc/raftcached)" = "root 750"
test -s /usr/share/man/man1/raftcached.1.gz
test -s /usr/share/raftcached/monitoring/alerts.yml
test -s /usr/share/raftcached/monitoring/grafana.json
runbooks=$(sed -n "s/^ *runbook: //p" /usr/share/raftcached/monitoring/alerts.yml)
# Slim systems do not unpack /usr/share/doc.
for page in ${runbooks:?}; do dpkg --listfiles raftcached | grep -x "/usr/share/doc/raftcached/${page%#*}"; done
bash -n /usr/share/bash-completion/completions/raftcached
systemd-analyze verify /lib/systemd/system/raftcached*.service

# What an operator edits, for a cluster of one.
config=/etc/raftcached/raftcached.toml
sed -i -e "s/^join = .*/join = [\"127.0.0.1:21211\"]/" -e "s/^peer-listen = .*//" -e "/^peer-/d" \
    -e "/^secret-file/d" -e "s/^listen = .*//" "$config"
install -d -o raftcached /var/lib/raftcached
chown root:raftcached "$config"
setpriv --reuid raftcached --regid raftcached --clear-groups \
    raftcached server --config "$config" --data-dir /var/lib/raftcached &
for attempt in $(seq 100); do raftcached health && break; sleep 0.1; done
raftcached status | grep "^OK: 1 voter"
raftcached drain
wait

dpkg --remove raftcached
test -e "$config"
dpkg --purge raftcached
test ! -e /etc/raftcached
test ! -e /var/lib/raftcached
'

# Up to version 0.2, the options of a node were a conffile, with other defaults.
keep_unedited_options='
config=/etc/raftcached/raftcached.toml
older=$(mktemp -d)
mkdir -p "$older"/root/{DEBIAN,etc/raftcached}
printf "%s\n" "Package: raftcached" "Version: 0.2.0" "Architecture: all" "Maintainer: none" \
    "Description: older" > "$older/root/DEBIAN/control"
echo "$config" > "$older/root/DEBIAN/conffiles"
echo "memory-limit = 256" > "$older/root$config"
dpkg-deb --build "$older/root" "$older/older.deb"
dpkg --no-triggers --install "$older/older.deb"
dpkg --no-triggers --install "'"$target"'"/packages/raftcached_*.deb
cmp "$older/root$config" "$config"
'

# As in a pod of the manifest with a new volume, beside a service that is called raftcached.
serve_in_a_pod='
group=$(sed -n "s/^ *fsGroup: //p" "'"$PWD"'/dist/kubernetes/raftcached.yaml")
install "'"$program"'" /usr/local/bin/raftcached
install -d -m 2775 -g "$group" /data
install -d -m 700 /data/lost+found
RAFTCACHED_PORT=tcp://10.96.12.3:11211 RAFTCACHED_DATA_DIR=/data \
    setpriv --reuid 11211 --regid 11211 --groups "$group" raftcached server &
for attempt in $(seq 100); do raftcached health && break; sleep 0.1; done
raftcached health
raftcached drain
wait
'

shown=$(python3 tests/machines/shown.py packages) || exit 1
build=$(grep --max-count 1 '^install.md: dist/build' <<< "$shown")
grep -vxF "$build" <<< "$shown" > "$scratch/commands"
# Compress little, because compression takes longer than the installation. Stage developers runs
# the command without --program, which compiles for minutes.
check "the package is built" env DPKG_DEB_COMPRESSOR_LEVEL=1 \
    bash -c "${build#*: }"' --program "$1"' build "$program"
# The boots run in the background, because they take the longest and mostly wait.
if booted "$scratch/booted" true > /dev/null 2>&1; then
    booted "$scratch/booted" "$(< tests/packages/boots.sh)" > "$scratch/boots" 2>&1 &
    boots=$!
else
    echo "SKIPPED: systemd does not start on this machine"
fi
if command -v lintian > /dev/null; then
    check "lintian finds neither errors nor warnings" \
        lintian --fail-on error,warning "$target"/packages/raftcached_*.deb
else
    echo "SKIPPED: lintian is not installed"
fi
mkdir "$scratch/aside"
if aside "$scratch/aside" true 2> /dev/null; then
    check "the package is installed, serves and is removed" \
        aside "$scratch/aside" "$install_and_remove"
    check "an upgrade keeps options that were never edited" \
        aside "$scratch/aside" "$keep_unedited_options"
    check "the manifest's node serves from a new volume" aside "$scratch/aside" "$serve_in_a_pod"
else
    echo "SKIPPED: this machine gives no copy-on-write view of its files"
fi

if [ -n "$boots" ]; then
    wait "$boots"
    status=$? boots=""
    cat "$scratch/boots"
    passed=$((passed + $(grep -c '^ok:' "$scratch/boots")))
    bad=$(grep -c '^FAILED' "$scratch/boots")
    # The machine may have ended before the last case.
    [ "$status" = 0 ] || [ "$bad" != 0 ] || bad=1
    failed=$((failed + bad))
fi

echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
