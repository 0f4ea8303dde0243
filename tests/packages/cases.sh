# shellcheck shell=bash disable=SC2034  # The scripts that read this file use its variables.
# The helpers of boots.sh and forms.sh. The working directory has the packages, and the commands of
# the pages in the file `commands`.

config=/etc/raftcached/raftcached.toml
systemd=$(systemctl --version | sed -n '1s/ (.*//p')

# Waits until a command succeeds, for 30 s at most.
soon() {
    local attempt
    for attempt in {1..300}; do
        # Hundreds of attempts would hide the rest of the log.
        if { "$@"; } > /tmp/attempt 2>&1; then return; fi
        { sleep 0.1; } 2> /dev/null
    done
    echo "attempt $attempt failed: $*"
    cat /tmp/attempt
    systemctl status --no-pager --full --lines 30 "raftcached*"
    return 1
}

fails() { if "$@"; then return 1; fi; }

# Runs a line as an ordinary user.
as_user() { setpriv --reuid alice --regid alice --init-groups --reset-env bash -c "$1"; }

# Types the command of a page that has this prefix, with any further words, and notes that the
# command has run.
typed() {
    local line
    line=$(grep --fixed-strings --max-count 1 "$1.md: $2" commands) ||
        { echo "$1.md has no command that begins with \`$2\`" >&2; return 1; }
    echo "typed: $line" >&3
    as_user "timeout 60 ${line#*: } ${*:3}"
}
typed_says() { grep --extended-regexp "$3" <<< "$(typed "$1" "$2")"; }

# Sends lines to a node and prints its replies.
ask() {
    local port=$1 node
    shift
    exec {node}<> "/dev/tcp/127.0.0.1/$port"
    printf '%s\r\n' "$@" quit >&"$node"
    timeout 5 cat <&"$node"
    exec {node}>&-
}

has() { ask "${2:-11211}" "get $1" | grep "^VALUE $1 "; }
lacks() { [ "$(ask 11211 "get $1")" = $'END\r' ]; }
store() { ask "${3:-11211}" "set $1 0 $2 1" 1 | grep STORED; }
# The exit status of systemctl says whether the service runs.
status_says() { grep --fixed-strings "$1" <<< "$(systemctl status --full "${2:-raftcached}")"; }
property() { systemctl show --property "$1" --value "${2:-raftcached}"; }

failed=0
play() {
    local what=$1 began status before=$SECONDS
    began=$(date "+%F %T")
    # Read the status afterwards, because `set -e` has no effect inside a condition.
    (set -eux; "$2") 3>&1 > "/tmp/$2" 2>&1
    status=$?
    if [ "$status" = 0 ]; then
        echo "ok: $systemd: $what ($((SECONDS - before)) s)"
        sed -n 's/^figure: /    /p' "/tmp/$2"
    else
        failed=1
        echo "FAILED: $systemd: $what"
        uniq "/tmp/$2"
    fi
}
