# Each cluster is a job. A healthy cluster neither hides nor shares the alerts of another one.
rule_files: [../../dist/monitoring/alerts.yml]
evaluation_interval: 15s
tests:
  - name: one cluster is down, one has lost its targets, and a job of agents is no cluster
    interval: 15s
    input_series:
      - {series: 'up{job="raftcached", instance="n1:1"}', values: "1x20"}
      - {series: 'up{job="raftcached@blog", instance="n1:2"}', values: "1x3 0x16"}
      - {series: 'up{job="raftcached@wiki", instance="n1:3"}', values: "1x3 stale"}
      - {series: 'up{job="raftcached-agents", instance="web"}', values: "0x20"}
    promql_expr_test:
      - expr: &firing count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="RaftcachedAllDown", job="raftcached@blog"}', value: 1}
          - {labels: '{alertname="RaftcachedNotWatched", job="raftcached@wiki"}', value: 1}

  - name: the first cluster has lost its targets
    interval: 15s
    input_series:
      - {series: 'up{job="raftcached", instance="n1:1"}', values: "1x3 stale"}
      - {series: 'up{job="raftcached@blog", instance="n1:2"}', values: "1x20"}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="RaftcachedNotWatched", job="raftcached"}', value: 1}

  - name: all clusters have names, and the quiet one of two agents on a host fails
    interval: 15s
    input_series:
      - {series: 'up{job="raftcached@a", instance="n1:1"}', values: "1x20"}
      - {series: 'up{job="raftcached@b", instance="n1:2"}', values: "1x20"}
      - {series: 'raftcached_agent_gets_total{job="raftcached@a", agent="w"}', values: "0+900x20"}
      - {series: 'raftcached_agent_sets_total{job="raftcached@a", agent="w"}', values: "0+900x20"}
      - {series: 'raftcached_agent_errors_total{job="raftcached@a", agent="w"}', values: "0x20"}
      - {series: 'raftcached_agent_gets_total{job="raftcached@b", agent="w"}', values: "0+5x20"}
      - {series: 'raftcached_agent_sets_total{job="raftcached@b", agent="w"}', values: "0+5x20"}
      - {series: 'raftcached_agent_errors_total{job="raftcached@b", agent="w"}', values: "0+5x20"}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="RaftcachedRequestsFail", job="raftcached@b"}', value: 1}
          - {labels: '{alertname="RaftcachedSomeRequestsFail", job="raftcached@b"}', value: 1}
