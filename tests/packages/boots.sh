#!/bin/bash
# Plays what happens to a node at boot and afterwards: each case ends with a node that serves again,
# without an operator or with the commands of the operators' pages. run.sh starts this script on a
# machine of its own, where systemd runs.
#
# shellcheck disable=SC2317  # `play` calls the cases
set -uo pipefail
# shellcheck source=tests/packages/cases.sh
. ./cases.sh

faketime=$(find /usr/lib -name libfaketimeMT.so.1 2> /dev/null | head -n 1)

serves_clients() { [ "$(ask 11211 stats | awk '/ curr_connections / { print $3 + 0 }')" -gt "$1" ]; }
log_says() { journalctl --unit raftcached --since "$began" | grep --fixed-strings "$1"; }
runs() { [ "$(property MainPID)" != 0 ]; }
restarted() { [ "$(property NRestarts)" -ge "$1" ]; }
is_whole() { raftcached status | grep "^OK: 3 voters"; }

serves_and_remembers() {
    soon has kept
    [ "$(systemctl is-active raftcached)" = active ]
    raftcached health
}

installed() {
    # As `userdel` leaves it on some systems.
    groupadd --system raftcached
    typed install "sudo apt install"
    # Nothing runs before the operator has edited the options.
    [ "$(systemctl is-enabled raftcached)" = disabled ]
    as_user "raftcached secret"
    typed manual-setup "sudo install -o raftcached -m 600 node"
    sed -i -e 's/^join = .*/join = ["n1.test:21211"]/' -e '$a peer-listen = "n1.test:21211"' "$config"
    # A disk that is mounted only when /disk/lower is there, and is full soon. systemd 257 creates
    # the other two folders at each attempt.
    printf '%s\n' '[Mount]' What=overlay Type=overlay Where=/var/lib/raftcached \
        Options=lowerdir=/disk/lower,upperdir=/disk/upper,workdir=/disk/work \
        > /etc/systemd/system/var-lib-raftcached.mount
    systemctl daemon-reload
}

# With -X, the node admits the timer's unit and root only if it finds them in its own container.
backup_is_scheduled() {
    echo "disable-dumping = true" >> "$config"
    systemctl restart raftcached
    typed backups "sudo systemctl enable"
    typed backups "sudo systemctl start"
    systemctl is-active raftcached-backup.timer
    ask 11211 "delete kept" | grep DELETED
    raftcached restore --all /var/lib/raftcached-backup/*.items
    typed operating/backup-is-old "sudo systemctl start"
    [ "$(find /var/lib/raftcached-backup -name '*.items' | wc -l)" = 2 ]
    has kept
    sed -i '/^disable-dumping/d' "$config"
    systemctl restart raftcached
}

# Neither the node's name nor its address is there. systemd gives up after five attempts within ten
# seconds, unless the unit says otherwise.
address_is_late() {
    mkdir /disk && mount -t tmpfs -o size=300m tmpfs /disk && mkdir /disk/{lower,upper,work}
    systemctl start --no-block raftcached
    soon log_says "failed to lookup address information"
    echo "10.8.0.1 n1.test" >> /etc/hosts
    soon restarted 6
    soon log_says "Cannot assign requested address"
    [ "$(systemctl is-active raftcached)" = activating ]
    ip address add 10.8.0.1/32 dev lo
    soon store kept 0
    serves_and_remembers
}

disk_is_late() {
    systemctl stop raftcached var-lib-raftcached.mount
    mkdir -p /away
    mount --move /disk /away
    fails systemctl start raftcached
    status_says "Dependency failed"
    status_says "whose disk is not there" raftcached-retry
    mount --move /away /disk
    serves_and_remembers
}

# A node that the operator stops while its disk is missing stays away.
stopped_without_disk() {
    systemctl stop raftcached var-lib-raftcached.mount
    mount --move /disk /away
    fails systemctl start raftcached
    [ "$(systemctl is-active raftcached-retry)" = activating ]
    systemctl stop raftcached
    [ "$(systemctl is-active raftcached-retry)" != activating ]
    mount --move /away /disk
    systemctl start raftcached
    serves_and_remembers
}

disk_is_full() {
    systemctl stop raftcached
    fails dd if=/dev/zero of=/disk/filled bs=1M
    systemctl start --no-block raftcached
    soon has kept
    soon typed_says all-nodes-down "sudo systemctl status" "Active: active"
    soon typed_says all-nodes-down "sudo journalctl" "ready for clients"
    rm /disk/filled
    serves_and_remembers
    soon store more 0
}

# The clock is an hour ahead at the start, and is set back.
clock_is_wrong() {
    local hour
    mkdir /etc/systemd/system/raftcached.service.d
    printf '%s\n' '[Service]' "Environment=LD_PRELOAD=$faketime FAKETIME_TIMESTAMP_FILE=/etc/clock" \
        'Environment=FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1' \
        > /etc/systemd/system/raftcached.service.d/clock.conf
    echo +1h > /etc/clock
    systemctl daemon-reload
    # The node's log shows the faked time.
    hour=$(date --utc --date "+1 hour" +%FT%H)
    systemctl restart raftcached
    log_says "$hour"
    store short 5
    store long 3000
    echo +0 > /etc/clock
    has short
    soon lacks short
    has long
    [ "$(property NRestarts)" = 0 ]
    serves_and_remembers
    rm -r /etc/systemd/system/raftcached.service.d
    systemctl daemon-reload
}

# Connections of more than 64 clients are closed over --drain-time.
stop_takes_long() {
    sed -i 's/^#drain-time.*/drain-time = 4000/' "$config"
    systemctl restart raftcached
    local client before
    for ((client = 100; client < 170; client++)); do eval "exec $client<> /dev/tcp/127.0.0.1/11211"; done
    # The kernel accepts a connection before the node does.
    soon serves_clients 70
    before=$SECONDS
    systemctl stop raftcached
    [ $((SECONDS - before)) -ge 3 ]
    [ "$(property Result)" = success ]
    systemctl start raftcached
    serves_and_remembers
}

is_closing() { [ "$(property StatusText "$1")" = "closing client connections" ]; }
is_stopped() { [[ -z $(property Job "$1") && $(property ActiveState "$1") =~ ^(inactive|failed)$ ]]; }

# A retry unit that has ended has either started the service, or never will.
stays_stopped() {
    soon is_stopped "$1"
    soon is_stopped "$1-retry"
    is_stopped "$1"
}

# Ends the stop of a service by a second signal, by a crash, and by systemd's timeout. Signal 0 has
# no effect.
cut_stops_short() {
    local service=$1 signal own=/run/systemd/system/$1.service.d
    mkdir "$own"
    printf '%s\n' '[Service]' Environment=RAFTCACHED_DRAIN_DELAY=30000 TimeoutStopSec=3 > "$own/slow.conf"
    systemctl daemon-reload
    for signal in TERM INT KILL 0; do
        systemctl restart "$service"
        systemctl stop --no-block "$service"
        soon is_closing "$service"
        kill "-$signal" "$(property MainPID "$service")"
        stays_stopped "$service"
    done
    [ "$(property Result "$service")" = timeout ]
    rm -r "$own"
    systemctl daemon-reload
}

node_stop_fails() {
    cut_stops_short raftcached
    # The unit is still marked as failed, which must not prevent retries.
    disk_is_late
}

agent_stop_fails() { cut_stops_short raftcached-agent; }

node_crashes() {
    local crash
    for crash in {1..3}; do
        soon runs
        kill -9 "$(property MainPID)"
        soon restarted "$crash"
    done
    serves_and_remembers
    # Minimal systems have no procps.
    mv /usr/bin/kill /tmp
    systemctl reload raftcached
    mv /tmp/kill /usr/bin
    serves_and_remembers
}

# Three nodes in memory. `systemctl restart` returns when the next node may be restarted.
cluster_is_restarted() {
    local node
    for node in 1 2 3; do
        printf '%s\n' "name = \"n$node\"" "port = 1221$node" "memory-limit = 64" \
            'join = ["127.0.0.1:22211", "127.0.0.1:22212", "127.0.0.1:22213"]' > "/etc/raftcached/n$node.toml"
        sed -e "s/raftcached.toml/n$node.toml/; s/Directory=raftcached/&-n$node/; /^OnFailure/d" \
            /lib/systemd/system/raftcached.service > "/etc/systemd/system/raftcached-n$node.service"
    done
    systemctl daemon-reload
    systemctl start --no-block raftcached-n1
    soon status_says "waiting for 127.0.0.1:22212, 127.0.0.1:22213" raftcached-n1
    [ "$(systemctl is-active raftcached-n1)" = activating ]
    systemctl start raftcached-n{1,2,3}
    store session 0 12211
    for node in 1 2 3 1 2 3; do
        systemctl restart "raftcached-n$node"
        has session "1221$node"
        store "after-$node" 0 "1221$((node % 3 + 1))"
    done
    raftcached status --cluster 127.0.0.1:32211 | grep "^OK: 3 voters"
}

# The only voter has no disk, and its standby needs longer for the copy than systemd allows a stop.
last_copy_waits() {
    local node item value before own=/run/systemd/system/raftcached-n1.service.d
    systemctl stop raftcached-n{1,2,3}
    mkdir "$own" && printf '%s\n' '[Service]' TimeoutStopSec=4 > "$own/short.conf"
    systemctl daemon-reload
    for node in 1 2; do
        sed -i 's/^join = .*/join = ["127.0.0.1:22211"]/' "/etc/raftcached/n$node.toml"
        printf '%s\n' "voters = 1" "peer-listen = \"127.0.0.1:2221$node\"" >> "/etc/raftcached/n$node.toml"
        systemctl start "raftcached-n$node"
    done
    (
        set +x
        value=$(head --bytes 75000 /dev/urandom | base64 --wrap 0)
        for item in {1..80}; do ask 12211 "set large-$item 0 0 ${#value}" "$value" | grep -q STORED; done
    )
    tc qdisc add dev lo root tbf rate 8mbit burst 128k latency 200ms
    before=$SECONDS
    systemctl stop raftcached-n1
    tc qdisc delete dev lo root
    echo "figure: the stop took $((SECONDS - before)) s"
    [ "$(property Result raftcached-n1)" = success ]
    [ $((SECONDS - before)) -gt 5 ]
    soon has large-80 12212
}

# The packaged node becomes n1 of three nodes with data directories, as on the operators' pages.
two_nodes_join() {
    local node
    systemctl stop raftcached raftcached-n{1,2,3}
    for node in 2 3; do
        printf '%s\n' "name = \"n$node\"" "port = 1221$node" "memory-limit = 1024" \
            'join = ["n1.test:21211"]' "peer-listen = \"n1.test:2221$node\"" \
            'secret-file = "/etc/raftcached/node.secret"' \
            "data-dir = \"/var/lib/raftcached-n$node\"" > "/etc/raftcached/n$node.toml"
    done
    sed -i 's/^join = .*/join = ["n1.test:21211", "n1.test:22212", "n1.test:22213"]/' "$config"
    typed manual-setup "sudo systemctl enable"
    [ "$(systemctl is-enabled raftcached)" = enabled ]
    serves_and_remembers
    systemctl start raftcached-n{2,3}
    soon is_whole
}

nodes_are_down() {
    systemctl stop raftcached
    soon store missed 0 12212
    typed one-node-down "sudo systemctl start"
    soon has missed
    soon is_whole

    systemctl stop raftcached raftcached-n{2,3}
    typed all-nodes-down "sudo systemctl start" &
    soon runs
    [ "$(systemctl is-active raftcached)" = activating ]
    systemctl start --no-block raftcached-n2
    wait $!
    serves_and_remembers

    systemctl stop raftcached
    typed two-nodes-down "sudo systemctl start"
    soon has kept 12212
    systemctl start raftcached-n3
    soon is_whole
}

machine_is_replaced() {
    systemctl disable --now raftcached
    find /var/lib/raftcached -mindepth 1 -delete
    typed replace-a-machine "sudo systemctl enable"
    [ "$(systemctl is-enabled raftcached)" = enabled ]
    serves_and_remembers
    soon is_whole
}

leader_changes() {
    local node
    for node in n2 n1; do
        soon curl --fail --request POST "127.0.0.1:31211/v1/leader?to=$node"
        soon typed_says many-elections "sudo journalctl" "$node leads"
    done
    soon typed_says many-elections "sudo journalctl" "n1 leads .* [0-9]+ ms after the last message of n2"
}

# A counter is changed in the memory of n1 alone. The nodes compare their items every five seconds.
memory_breaks() {
    fails typed items-differ "sudo journalctl"
    ask 11211 "set counter 0 0 13" 7400000000001 "get counter" | grep VALUE
    python3 -c "from processes import change_memory
assert change_memory($(property MainPID), b'7400000000001', b'7400000000002')"
    ask 12212 "incr counter 1"
    soon typed_says items-differ "sudo journalctl" "its items differ from those of the others"
    soon is_whole
    ask 11211 "get counter" | grep 7400000000002
}

# A client keeps one connection, and a second one connects for each request.
agent_is_restarted() {
    local client restart reply
    sed -i -e 's/_CLUSTER=.*/_CLUSTER=n1.test:21211/' -e 's/^#RAFTCACHED_PORT/RAFTCACHED_PORT/' \
        /etc/raftcached/agent.env
    typed manual-setup "sudo install -o raftcached -m 600 agent"
    typed manual-setup "sudo systemctl enable --now raftcached-agent"
    soon store count 0 11210
    exec {client}<> /dev/tcp/127.0.0.1/11210
    (set +x; while [ ! -e /tmp/restarted ]; do has kept 11210 > /dev/null || exit 1; done) &
    for restart in {2..21}; do
        systemctl restart raftcached-agent
        printf 'incr count 1\r\n' >&"$client"
        read -r -t 5 reply <&"$client"
        [ "$reply" = "$restart"$'\r' ]
    done
    touch /tmp/restarted
    wait $!
    [ "$(property NFileDescriptorStore raftcached-agent)" = 0 ]
    # A stopped agent must not leave clients waiting at a socket without a process.
    systemctl stop raftcached-agent
    fails read -r -t 5 reply <&"$client"
    fails bash -c ': <> /dev/tcp/127.0.0.1/11210'
}

agent_is_refused() { fails bash -c ': <> /dev/tcp/127.0.0.1/11210'; }
agent_starts() { journalctl --unit raftcached-agent --since "$began" | grep --count "Starting "; }
agent_has_started() { [ "$(agent_starts)" -ge "$1" ]; }

# A mistake in an option, in the unit or in its files. A client that waits would get the status of a
# timeout, which is above 128.
agent_fails_to_start() {
    local client mistake status since before own=/etc/systemd/system/raftcached-agent.service.d
    mkdir "$own"
    systemctl start raftcached-agent
    for mistake in "ExecStart=\nExecStart=/usr/bin/raftcached agent --secret-file /mistyped" \
        "ExecStart=\nExecStart=/usr/bin/mistyped agent" EnvironmentFile=/mistyped; do
        soon has kept 11210
        exec {client}<> /dev/tcp/127.0.0.1/11210
        printf '[Service]\n%b\n' "$mistake" > "$own/mistake.conf"
        systemctl daemon-reload
        fails systemctl restart raftcached-agent
        read -r -t 10 _ <&"$client" || status=$?
        [ "$status" = 1 ]
        agent_is_refused
        if [[ $mistake = *--secret-file* ]]; then
            since=$SECONDS before=$(agent_starts)
            soon agent_has_started $((before + 2))
            [ $(($(agent_starts) - before)) -le $((SECONDS - since + 2)) ]
        fi
        # The agent comes back by itself.
        rm "$own/mistake.conf"
        systemctl daemon-reload
    done
    soon has kept 11210
}

agent_crashes() {
    local signal process
    for signal in KILL ABRT TERM; do
        process=$(property MainPID raftcached-agent)
        kill "-$signal" "$process"
        soon test ! -e "/proc/$process"
        soon has kept 11210
        [ "$(systemctl is-active raftcached-agent-retry)" != failed ]
    done
    [ "$(property NRestarts raftcached-agent)" -ge 3 ]
}

agent_keeps_many_connections() {
    echo RAFTCACHED_CONN_LIMIT=5000 >> /etc/raftcached/agent.env
    systemctl restart raftcached-agent
    (ulimit -n 8192 && python3 connections.py 11210 4000 systemctl restart raftcached-agent)
    systemctl stop raftcached-agent
}

play "the package is installed, and no service starts" installed
play "the node's name and address are there after six attempts" address_is_late
play "the disk is there after the first attempt" disk_is_late
play "a node without its disk can be stopped" stopped_without_disk
play "the disk is full at the start" disk_is_full
play "the clock is an hour ahead, and is set back" clock_is_wrong
play "a stop may take as long as --drain-time" stop_takes_long
play "a node stays stopped, however its stop ends" node_stop_fails
play "a node that crashes three times comes back" node_crashes
play "docs: the timer is enabled, and its backup restores" backup_is_scheduled
play "three nodes are restarted one after the other" cluster_is_restarted
play "the last copy extends the timeout of its stop" last_copy_waits
play "docs: the service is enabled, and two nodes join" two_nodes_join
play "docs: one, all and two nodes are down" nodes_are_down
play "docs: a machine is replaced" machine_is_replaced
play "docs: the journal names each leader" leader_changes
play "docs: the journal says that items differ" memory_breaks
play "docs: an agent is restarted 20 times, and no request fails" agent_is_restarted
play "an agent that cannot start refuses clients, and is tried once a second" agent_fails_to_start
play "an agent that is killed comes back" agent_crashes
play "4000 connections survive a restart of the agent" agent_keeps_many_connections
play "an agent stays stopped, however its stop ends" agent_stop_fails
exit "$failed"
