# Prometheus for three nodes that have --metrics-listen 0.0.0.0:31212.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

# A copy of dist/monitoring/alerts.yml, beside this file.
rule_files: [alerts.yml]

scrape_configs:
  # The alerts RaftcachedAllDown and RaftcachedNotWatched expect this name. Each further cluster
  # is a job of its own, called raftcached@NAME.
  - job_name: raftcached
    static_configs:
      - targets: ["n1.example:31212", "n2.example:31212", "n3.example:31212"]
