# The alerts about users and agents. Each case lists all alerts that have fired.
rule_files: [../../dist/monitoring/alerts.yml]
evaluation_interval: 15s

tests:
  - name: errors, a pause and a silence that each last for one scrape
    interval: 15s
    input_series:
      - &up {series: 'up{job="raftcached"}', values: "1x100"}
      - {series: 'raftcached_agent_gets_total{instance="n1", agent="a"}', values: "0+90x40"}
      - {series: 'raftcached_agent_sets_total{instance="n1", agent="a"}', values: "0+90x40"}
      - {series: 'raftcached_agent_errors_total{instance="n1", agent="a"}', values: "0x8 500x31"}
      - {series: 'raftcached_agent_latency_seconds{instance="n1", agent="a", quantile="0.99"}', values: "0x8 1 0x30"}
      - {series: 'raftcached_agents_silent', values: "0x8 1 0x30"}
      - {series: 'raftcached_agents_traffic_vanished', values: "0x8 1 0x30"}
    promql_expr_test:
      - expr: &fired group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 8m
        exp_samples: []

  - name: requests fail from minute 1 on, and the leader changes meanwhile
    interval: 15s
    input_series:
      - *up
      - {series: 'raftcached_agent_gets_total{instance="n1", agent="a"}', values: "0+90x7 stale"}
      - {series: 'raftcached_agent_sets_total{instance="n1", agent="a"}', values: "0+90x7 stale"}
      - {series: 'raftcached_agent_gets_total{instance="n2", agent="a"}', values: "_x8 720+90x20"}
      - {series: 'raftcached_agent_sets_total{instance="n2", agent="a"}', values: "_x8 720+90x20"}
      - {series: 'raftcached_agent_errors_total{instance="n1", agent="a"}', values: "0x3 0+50x3 stale"}
      - {series: 'raftcached_agent_errors_total{instance="n2", agent="a"}', values: "_x8 200+50x20"}
    promql_expr_test:
      - expr: *fired
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="RaftcachedRequestsFail"}', value: 1}
          - {labels: '{alertname="RaftcachedSomeRequestsFail"}', value: 1}

  - name: few requests fail
    interval: 15s
    input_series:
      - *up
      - {series: 'raftcached_agent_gets_total{instance="n1", agent="a"}', values: "0+900x20"}
      - {series: 'raftcached_agent_sets_total{instance="n1", agent="a"}', values: "0+900x20"}
      - {series: 'raftcached_agent_errors_total{instance="n1", agent="a"}', values: "0+1x20"}
    promql_expr_test:
      - expr: *fired
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="RaftcachedSomeRequestsFail"}', value: 1}

  - name: agents are silent, and one scrape finds no leader
    interval: 15s
    input_series:
      - *up
      - {series: 'raftcached_agents_silent{instance="n1"}', values: "0 1 1 stale"}
      - {series: 'raftcached_agents_silent{instance="n2"}', values: "_x4 1x9"}
      - {series: 'raftcached_agents_traffic_vanished', values: "0 1x9"}
    promql_expr_test:
      - expr: *fired
        eval_time: 90s
        exp_samples:
          - {labels: '{alertname="RaftcachedAgentSilent"}', value: 1}
          - {labels: '{alertname="RaftcachedTrafficVanished"}', value: 1}

  - name: an agent is slow, refuses a script and logins, and its certificate expires
    interval: 15s
    input_series:
      - *up
      - {series: 'raftcached_agent_latency_seconds{instance="n1", agent="a", quantile="0.99"}', values: "0.4x9"}
      - {series: 'raftcached_agent_redis_refused_requests_total{instance="n1", agent="a"}', values: "0 0 1x9"}
      - {series: 'raftcached_agent_refused_logins_total{instance="n1", agent="a"}', values: "0+1x9"}
      - {series: 'raftcached_agent_certificate_expiry_timestamp_seconds{instance="n1", agent="a"}', values: "432000x9"}
    promql_expr_test:
      - expr: *fired
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="RaftcachedRequestsSlow"}', value: 1}
          - {labels: '{alertname="RaftcachedRedisRefuses"}', value: 1}
          - {labels: '{alertname="RaftcachedLoginsRefused"}', value: 1}
          - {labels: '{alertname="RaftcachedCertificateExpires"}', value: 1}

  - name: steady traffic ends at minute 20
    interval: 15s
    input_series:
      - *up
      - {series: 'raftcached_agent_gets_total{instance="n1", agent="a"}', values: "0+90x80 7200x20"}
      - {series: 'raftcached_agent_sets_total{instance="n1", agent="a"}', values: "0+90x80 7200x20"}
    promql_expr_test:
      - expr: *fired
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="RaftcachedTrafficStopped"}', value: 1}

  - name: the verdict stays degraded
    interval: 15s
    input_series:
      - *up
      - {series: 'raftcached_verdict{kind="degraded"}', values: "1x80"}
    promql_expr_test:
      - expr: *fired
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="RaftcachedDegraded"}', value: 1}
