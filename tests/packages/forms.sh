#!/bin/bash
# Installs, upgrades and removes one form of the release, with the first cluster and an instance.
# The instance is called "backup", because that name could collide with the first cluster's folders.
#
# usage: forms.sh deb|rpm|archive    on a machine of booted.py
#
# shellcheck disable=SC2317  # `play` calls the cases
set -uo pipefail
# shellcheck source=tests/packages/cases.sh
. ./cases.sh

form=$1
manual=share/doc/raftcached/docs
own=/etc/raftcached/backup
services=(raftcached{,-agent}{,@backup})

# The database of rpm is empty on Debian, so it cannot check the dependencies.
install_rpm() { typed install "sudo rpm" --nodeps; }
install_deb() { typed install "sudo apt install"; }
install_archive() {
    local prefix
    as_user "tar -xf target/packages/*.tar.gz --strip-components 1"
    typed install "sudo cp"
    for prefix in useradd "install -d" "install -m"; do typed manual-setup "sudo $prefix"; done
    cp share/raftcached/needrestart.conf /etc/needrestart/conf.d/raftcached.conf
}

upgrade_rpm() {
    rpm --upgrade --nodeps newer/*.rpm
    [[ $(rpm --query --queryformat '%{release}' raftcached) = 1.newer ]]
    rpm --verify --nodeps --noconfig raftcached
}
upgrade_deb() { dpkg --install newer/*.deb; }
upgrade_archive() {
    local steps alerts=share/raftcached/monitoring/alerts.yml
    echo '# newer' >> "$alerts"
    steps=$(sed -n 's/^[1-3]\. [^`]*`\(sudo [^`]*\)`.*/\1/p' "$manual/operating/upgrade.md")
    as_user "set -e; $steps"
    cmp "$alerts" "/usr/local/$alerts"
}

remove_rpm() { rpm --erase raftcached; }
remove_deb() { dpkg --remove raftcached; }

processes() { systemctl show --property MainPID "${services[@]}"; }
links() { find /etc/systemd/system -name 'raftcached*' -type l; }

# units_in FOLDER prints the units without the program's folder.
units_in() { (cd "$1" && grep '' raftcached*) | sed 's|/usr/local/bin/|/usr/bin/|'; }

installed() {
    local folder
    "install_$form"
    [ "$(stat -c '%U:%G %a' /etc/raftcached)" = "root:raftcached 750" ]
    [ -z "$(links)" ]
    folder=$(dirname "$(property FragmentPath)")
    diff <(units_in units) <(units_in "$folder")
    # An unknown setting is only a warning.
    systemd-analyze verify --man=no raftcached{,-agent,-backup,-retry,-agent-retry}{,@a}.service \
        2> /tmp/verified
    fails grep raftcached /tmp/verified
}

generated() {
    local folder=/usr/local/lib/systemd/system
    raftcached gen systemd | diff -I ^Environment - "$folder/raftcached-agent.service"
}

rescheduled() {
    sed -n '/^\[Timer]$/,/^```$/{/`/!p}' "$manual/backups.md" |
        install -D -m 644 /dev/stdin /etc/systemd/system/raftcached-backup.timer.d/override.conf
    systemctl daemon-reload
    [ "$(property TimersCalendar raftcached-backup.timer | cut -d ' ' -f 3)" = '*:00/30:00' ]
}

both_serve() {
    raftcached secret --dir /etc/raftcached
    raftcached secret --dir "$own"
    chown -R raftcached /etc/raftcached/*.secret "$own"
    sed -i 's/^join = .*/join = ["127.0.0.1:21211"]/' "$config"
    sed -i -e 's/_CLUSTER=.*/_CLUSTER=127.0.0.1:21211/; s/^#RAFTCACHED_PORT/RAFTCACHED_PORT/' \
        /etc/raftcached/agent.env
    local moved='s|/etc/raftcached|&/backup|; s|/var/lib/raftcached|&@backup|; s/121\([01]\)/131\1/'
    sed -e "$moved" -e 's/^#port/port/' "$config" > "$own/raftcached.toml"
    sed -e "$moved" -e '$a RAFTCACHED_ADMIN_LISTEN=127.0.0.1:31310' /etc/raftcached/agent.env \
        > "$own/agent.env"
    # As an editor on Windows saves it.
    printf 'RAFTCACHED_ADMIN=127.0.0.1:31311\r\n' > "$own/admin.env"
    timeout 60 systemctl enable --now "${services[@]}" raftcached-backup{,@backup}.timer
    soon store first 0 11210
    soon store second 0 11310
    lacks second
    systemctl start raftcached-backup{,@backup}
    grep second /var/lib/raftcached-backup@backup/*.items
    fails grep second /var/lib/raftcached-backup/*.items
}

# Without its admin address, an instance must not back up the first cluster.
address_is_missing() {
    mkdir /etc/raftcached/typo
    echo RAFTCACHED_ADMN=127.0.0.1:31311 > /etc/raftcached/typo/admin.env
    systemctl start --no-block raftcached-backup@typo
    soon status_says status=2 raftcached-backup@typo
    [ -z "$(ls /var/lib/raftcached-backup@typo)" ]
}

has_tried() { [ "$(journalctl --unit raftcached@backup | grep -c "Dependency failed")" -ge "$1" ]; }

instance_recovers() {
    local client reply
    exec {client}<> /dev/tcp/127.0.0.1/11310
    systemctl restart raftcached-agent@backup
    printf 'mn\r\n' >&"$client"
    read -r -t 5 reply <&"$client"
    [ "$reply" = $'MN\r' ]

    systemctl stop raftcached@backup
    mv /var/lib/raftcached@backup /away
    add_late_disk backup
    mv "$own/agent.secret" /tmp
    # More attempts than systemd's default limit.
    for _ in {1..7}; do fails systemctl restart raftcached@backup; done
    # The mount fails at once, while the retry unit still runs.
    soon has_tried 13
    fails systemctl restart raftcached-agent@backup
    has first 11210
    mv /tmp/agent.secret "$own"
    mkdir /disks && mv /away /disks/backup
    soon has second 11310
}

# The data directory of an instance cannot be mounted until /disks has a folder with its name.
add_late_disk() {
    local data=/var/lib/raftcached@$1
    printf '%s\n' '[Unit]' "AssertPathExists=/disks/$1" '[Mount]' "What=/disks/$1" "Where=$data" \
        Options=bind > "/etc/systemd/system/$(systemd-escape --path --suffix mount "$data")"
    systemctl daemon-reload
}

upgraded() {
    local before
    before=$(processes; links; cat "$config" /etc/raftcached/agent.env)
    "upgrade_$form" > /tmp/advice
    [ "$form" = archive ] ||
        grep -- "--admin 127.0.0.1:31311 && sudo systemctl restart raftcached@backup$" /tmp/advice
    needrestart -r a -l > /tmp/deferred 2>&1
    [ "$(grep -c 'systemctl restart raftcached' /tmp/deferred)" = "${#services[@]}" ]
    [ "$(processes; links; cat "$config" /etc/raftcached/agent.env)" = "$before" ]

    # The control: without our file, needrestart restarts all of them.
    rm /etc/needrestart/conf.d/raftcached.conf
    needrestart -r a -l
    fails grep -xFf <(processes | grep .) <<< "$before"
    soon has first 11210
    soon has second 11310
}

all_is_stopped() {
    fails grep . <<< "$(systemctl list-units --no-legend --state active,activating 'raftcached*')"
}

# A further node waits for its disk, and a further agent cannot start.
removed() {
    add_late_disk typo
    fails systemctl start raftcached@typo
    fails systemctl start raftcached-agent@typo
    "remove_$form"
    soon all_is_stopped
    fails pgrep --uid raftcached
    [ ! -e /usr/bin/raftcached ]
    ls "$own/node.secret" "$config" /var/lib/raftcached{,@backup}/*
    if [ "$form" = deb ]; then
        dpkg --install newer/*.deb
        [ "$(systemctl is-enabled "${services[@]}" | sort -u)" = enabled ]
        dpkg --purge raftcached
        [[ ! -e /etc/raftcached && ! -e /var/lib/raftcached && -z $(ls /disks/backup) ]]
    fi
    [ -z "$(links)" ]
    ls /var/lib/raftcached-backup{,@backup}/*.items
}

play "$form: the same units are installed, and none is enabled" installed
play "$form: two clusters have their own node, agent and backup" both_serve
play "$form: a backup without its admin address fails" address_is_missing
play "$form: an instance keeps connections, and retries failed starts" instance_recovers
play "$form: neither an upgrade nor needrestart restarts a service" upgraded
if [ "$form" = archive ]; then
    play "$form: gen prints the same unit" generated
    play "$form: the manual's schedule replaces that of the package" rescheduled
else
    play "$form: the removal stops all instances" removed
fi
exit "$failed"
