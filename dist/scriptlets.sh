# shellcheck shell=sh
# The steps that the .deb and the RPM share. dist/build copies them into their scripts, and
# `raftcached setup` runs add_user.

add_user() {
    getent group raftcached > /dev/null || groupadd --system raftcached
    getent passwd raftcached > /dev/null ||
        useradd --system --gid raftcached --no-create-home --home-dir /nonexistent \
            --shell /usr/sbin/nologin raftcached
}

# The package does not own this file, because an upgrade would replace an unedited one. A node that
# gets its name and peers from the environment would then change its TLS and storage at the next
# restart.
add_configuration() {
    config=/etc/raftcached/raftcached.toml
    if [ ! -e "$config" ] && [ ! -L "$config" ]; then
        install -m 644 /usr/share/raftcached/raftcached.toml "$config"
    fi
}

has_systemd() { [ -d /run/systemd/system ]; }

reload_units() { if has_systemd; then systemctl daemon-reload; fi; }

# running SERVICE prints the service and its instances, if they run.
running() {
    has_systemd || return 0
    systemctl list-units --plain --no-legend --full --state active "$1.service" "$1@*.service" |
        sed 's/\.service .*//'
}

# A node is never restarted here: packages are upgraded on many machines at once, and nodes must be
# restarted one after the other.
print_next_steps() {
    for unit in $(running raftcached); do
        drain="sudo raftcached drain"
        if [ "$unit" != raftcached ]; then
            admin=$(sed -n 's/\r$//; s/^ *RAFTCACHED_ADMIN *= *//p' \
                "/etc/raftcached/${unit#*@}/admin.env" | tail -n 1)
            drain="$drain --admin ${admin:-ADDRESS}"
        elif [ -n "$(running raftcached | grep @; running raftcached-agent | grep @)" ]; then
            drain="$drain --admin 127.0.0.1:31211"
        fi
        echo "$unit: this node still runs the old version; on one machine at a time, run:"
        echo "$unit:   $drain && sudo systemctl restart $unit"
    done
    for unit in $(running raftcached-agent); do
        echo "$unit: this agent still runs the old version; when all nodes have the new one:"
        echo "$unit:   sudo systemctl restart $unit"
    done
    if [ -z "$(running raftcached; running raftcached-agent; enabled_links -print)" ]; then
        echo "raftcached: to found a cluster, run this on the first of its three machines:"
        echo "raftcached:   sudo raftcached setup new HOST1 HOST2 HOST3"
        echo "raftcached: it prints the command for each other machine"
    fi
}

# stop_units COMMAND stops all units of the package. A pattern misses a service that is inactive
# between two attempts, so the retry units are named too.
stop_units() {
    has_systemd || return 0
    "$1" stop raftcached-backup.timer raftcached-backup.service raftcached.service \
        raftcached-agent.service 'raftcached-wanted@*' 'raftcached-retry@*' \
        'raftcached-agent-retry@*' 'raftcached-backup@*' 'raftcached@*' 'raftcached-agent@*'
}

# enabled_links ACTION runs an action of find on the links that `systemctl enable` has made to the
# package's units.
enabled_links() {
    [ -d /etc/systemd/system ] || return 0
    find /etc/systemd/system -path '*.wants/*' '(' -lname '/lib/systemd/system/raftcached*' \
        -o -lname '/usr/lib/systemd/system/raftcached*' ')' "$1"
}
