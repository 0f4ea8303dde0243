{{- $base := include "raftcached.name" . }}
{{- $job := (.Values.metrics).jobName | default (printf "raftcached@%s/%s" .Release.Namespace $base) }}
{{- $monitor := (.Values.metrics).podMonitor | default dict }}
{{- $rules := (.Values.metrics).prometheusRule | default dict }}
{{- $labels := include "raftcached.labels" (list $ $base) | fromJson }}
{{- if $monitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $base }}
  labels: {{ merge (dict) ($monitor.labels | default dict) $labels | toJson }}
spec:
  # The job has only nodes, because an agent that runs would hide that all nodes are down.
  selector:
    matchExpressions:
      - key: app
        operator: In
        values:
          {{- range until (int (.Values.shards | default 1)) }}
          - {{ include "raftcached.shard" (list $base .) }}
          {{- end }}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ $monitor.interval | default "15s" }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ quote $job }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}

{{- if $rules.enabled }}
{{- if not (or $monitor.enabled .Values.metrics.jobName) }}
{{- fail "the alerts need a job: set metrics.podMonitor.enabled, or metrics.jobName to your own" }}
{{- end }}
{{- /* files/alerts.yml is a copy of dist/monitoring/alerts.yml. Each selector is limited to this
release's job, because the rules of two releases would otherwise record and alert twice. */}}
{{- $alerts := .Files.Get "files/alerts.yml" | fromYaml }}
{{- $selector := `\b(up|ALERTS|(?:\w+:)?(?:raftcached|memcached)_[\w:]+)\b(?:\{([^}]*)\})?` }}
{{- range $alerts.groups }}
{{- $_ := set . "interval" (.interval | default "15s") }}
{{- range .rules }}
{{- $query := regexReplaceAll `\bjob=~?"[^"]*",? *` .expr "" }}
{{- $query = regexReplaceAll $selector $query (printf `${1}{job=%q,${2}}` $job) }}
{{- $_ := set . "expr" (replace ",}" "}" $query) }}
{{- if .alert }}
{{- /* An AlertmanagerConfig gets only the alerts with the label of its namespace. */}}
{{- $_ := set .labels "namespace" $.Release.Namespace }}
{{- end }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $base }}
  labels: {{ merge (dict) ($rules.labels | default dict) $labels | toJson }}
spec:
  {{- toYaml $alerts | nindent 2 }}
{{- end }}
