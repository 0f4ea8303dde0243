# Apart from alerts_test.yml, because more than a day at its interval would take seconds.
rule_files: [../../dist/monitoring/alerts.yml]
evaluation_interval: 30m
tests:
  - name: backups stop after a node has restarted, and go on through an agent in a second job
    interval: 5m
    input_series:
      - {series: 'up{job="raftcached", instance="n1"}', values: "1x330"}
      - {series: 'raftcached_last_backup_timestamp_seconds{job="raftcached", instance="n1"}', values: "60x12 stale"}
      - {series: 'raftcached_last_backup_timestamp_seconds{job="other", instance="n1"}', values: "60x330"}
      - {series: 'raftcached_agent_last_backup_timestamp_seconds{job="other", instance="n2", agent="a"}', values: "_x288 86400x42"}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25h
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 27h
        exp_samples:
          - {labels: '{alertname="RaftcachedBackupOld", job="raftcached"}', value: 1}
