# Alerts for Prometheus, which scrapes each node at --metrics-listen or --admin-listen.
#
# The first two need a job that is called `raftcached` and has only nodes: an agent that runs would hide
# that all nodes are down. If your job has another name, change it there. The annotation `runbook` is the
# path of a page in raftcached's repository.
groups:
  - name: raftcached
    rules:
      - alert: RaftcachedAllDown
        expr: max by (job) (up{job="raftcached"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No node of the job {{ $labels.job }} replies: all are down, or Prometheus cannot reach them"
          action: "raftcached status on each machine; start the nodes again"
          runbook: docs/operating/all-nodes-down.md

      - alert: RaftcachedNotWatched
        expr: absent(up{job="raftcached"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus watches no node: the job {{ $labels.job }} has no targets"
          action: "look for the nodes under Status, Targets in Prometheus"
          runbook: docs/operating/not-watched.md

      - alert: RaftcachedNoQuorum
        # A node that has not joined yet knows no voters. It is no failure while another node serves.
        expr: raftcached_quorum == 0 unless (raftcached_voters == 0 and on (job) raftcached_quorum == 1)
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses its clients: it cannot reach a majority of the nodes"
          action: "raftcached status says which nodes are down; start them again"
          runbook: docs/operating/two-nodes-down.md

      - alert: RaftcachedCannotLoseANode
        expr: raftcached_can_lose == 0 and raftcached_voters > 1
        # A node that was restarted copies its items first.
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The next failure ends the service of {{ $labels.instance }}"
          action: "raftcached status says which nodes are down; start them again"
          runbook: docs/operating/one-node-down.md

      - alert: RaftcachedNodeDown
        expr: raftcached_peer_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.peer }}"
          action: "start {{ $labels.peer }} again, or: raftcached member remove {{ $labels.peer }}"
          runbook: docs/operating/one-node-down.md

      - alert: RaftcachedShardDown
        # A cluster of which all nodes are down reports nothing itself.
        expr: raftcached_clusters_failing > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees a cluster that does not serve its share of the keys"
          action: "raftcached status names the cluster; start its nodes again"
          runbook: docs/operating/shard-down.md

      - alert: RaftcachedMoveWaits
        expr: avg_over_time(raftcached_move_waiting[5m]) > 0.5 and raftcached_move_running == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A move of keys between clusters makes no progress, as {{ $labels.instance }} sees it"
          action: "raftcached status says what it waits for"
          runbook: docs/operating/move-waits.md

      - alert: RaftcachedDiskFull
        expr: raftcached_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          action: "make room where --data-dir is; the node goes on by itself"
          runbook: docs/operating/disk-full.md

      - alert: RaftcachedEvicting
        # If a reserve is in use, evictions of the other keys are expected.
        expr: >-
          rate(raftcached_evicted_unexpired_total[5m]) > 0
          unless on (job, instance) raftcached_reserve_used_bytes > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} removes items that have not expired: users may be logged out"
          action: "raise --memory-limit on all nodes"
          runbook: docs/operating/items-are-evicted.md

      - alert: RaftcachedReserveFull
        expr: >-
          raftcached_reserve_used_bytes > 0.9 * raftcached_reserve_size_bytes
          or rate(raftcached_reserve_evictions_total[10m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Keys with the prefix {{ $labels.prefix }} outgrow their reserve: users may be logged out"
          action: "raise --reserve on all nodes"
          runbook: docs/operating/items-are-evicted.md

      - alert: RaftcachedManyElections
        # Restarting five nodes one after the other changes the term six times.
        expr: changes(raftcached_term[10m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "The leader changes often, as {{ $labels.instance }} sees it"
          action: "look for overloaded machines, or raise --election-timeout"
          runbook: docs/operating/many-elections.md

      - alert: RaftcachedSlowNode
        expr: raftcached_slow_seconds > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is much slower than the other nodes: {{ $labels.cause }}, {{ $value | humanizeDuration }}"
          action: "repair the machine's CPU, disk or link; a healthy node leads meanwhile"
          runbook: docs/operating/slow-node.md

      - alert: RaftcachedCertificateExpires
        expr: raftcached_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.port }} certificate of {{ $labels.instance }} expires within 14 days"
          action: "issue a new certificate and replace the files"
          runbook: docs/operating/certificate-expires.md

      - alert: RaftcachedDiverged
        # The node that differs copies the items of the others within seconds.
        expr: max_over_time(raftcached_diverged[10m]) == 1
        labels: {severity: critical}
        annotations:
          summary: "Two nodes hold different items, which is a defect of raftcached"
          action: "please report it with the logs of all nodes"
          runbook: docs/operating/items-differ.md

      - alert: RaftcachedBackupOld
        # Only the process that served a backup knows of it, and only until it restarts.
        expr: time() - max by (job) (max_over_time(raftcached_last_backup_timestamp_seconds[14d])) > 26 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The last good backup of the job {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          action: "read the log of the timer or the CronJob"
          runbook: docs/operating/backup-is-old.md
