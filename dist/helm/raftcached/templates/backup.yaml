{{- /* The container of a backup that reads through an agent of its own, because the client port
serves no backup with SASL or client certificates. It needs neither a password nor their CA. */}}
{{- define "raftcached.backup-with-agent" -}}
command:
  - sh
  - -c
  - |
    raftcached agent --unix-socket /tmp/agent --admin-listen 127.0.0.1:31211 &
    agent=$!
    # An agent that is killed without SIGTERM raises an alert.
    trap 'kill $agent; wait $agent' EXIT
    trap 'exit 143' TERM
    tries=0
    until said=$(raftcached health --exclude write 2>&1); do
      tries=$((tries + 1))
      kill -0 $agent && [ $tries -lt 120 ] || { echo "$said" >&2; exit 1; }
      sleep 1
    done
    raftcached "$@" --admin 127.0.0.1:31211 & wait $! || exit
    # Only this agent reports the time of the backup, so it stays for one scrape of Prometheus.
    sleep 35 & wait $!
  - backup
env:
  - name: RAFTCACHED_AGENT_CLUSTER
    value: {{ include "raftcached.peers" (list (include "raftcached.name" .) .Values.replicas) }}
  {{- with (include "raftcached.peer-access" (list . "") | fromYaml).env }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- /* The template of a pod with the backups' volume. `top` is the chart's context, `run` has the
container's command or arguments, and `hasAgent` says whether that command starts an agent. */}}
{{- define "raftcached.backup-pod" -}}
{{- $values := .top.Values }}
{{- $backup := $values.backup }}
{{- $labels := dict "app" .name }}
{{- $peer := dict }}
{{- if .hasAgent }}
{{- $_ := set $labels "raftcached-agent" "true" }}
{{- $peer = include "raftcached.peer-access" (list .top "") | fromYaml }}
{{- end }}
{{- $name := .name -}}
metadata:
  labels: {{ include "raftcached.pod-labels" (list $values $labels) }}
  {{- with $values.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  restartPolicy: Never
  {{- $own := dict "nodeSelector" $values.nodeSelector "tolerations" $values.tolerations }}
  {{- include "raftcached.pod-fields" (list $values $own) | nindent 2 }}
  securityContext:
    {{- include "raftcached.pod-security" (list .top true) | nindent 4 }}
  {{- if .hasAgent }}
  {{- with include "raftcached.secret-writer" (list .top $values.image) }}
  initContainers:
    {{- nindent 4 . }}
  {{- end }}
  {{- end }}
  containers:
    - name: backup
      image: {{ include "raftcached.image" (list $values $values.image) }}
      imagePullPolicy: {{ $values.imagePullPolicy | default "IfNotPresent" }}
      {{- toYaml .run | nindent 6 }}
      resources:
        {{- $resources := dict "requests" (dict "cpu" "100m" "memory" "128Mi") }}
        {{- mergeOverwrite $resources ($backup.resources | default dict) | toYaml | nindent 8 }}
      securityContext:
        {{- include "raftcached.container-security" .top | nindent 8 }}
      volumeMounts:
        - {name: backups, mountPath: /backups}
        {{- if .hasAgent }}
        - {name: tmp, mountPath: /tmp}
        {{- end }}
        {{- with $peer.volumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if $backup.secret }}
        - {name: secret, mountPath: /secret, readOnly: true}
        {{- end }}
  volumes:
    - {name: backups, persistentVolumeClaim: {claimName: {{ $backup.existingClaim | default $name | quote }}}}
    {{- if .hasAgent }}
    - {name: tmp, emptyDir: {}}
    {{- end }}
    {{- with $peer.volumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- with $backup.secret }}
    - {name: secret, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
    {{- end }}
{{- end }}

{{- $backup := .Values.backup | default dict }}
{{- if $backup.schedule }}
{{- $base := include "raftcached.name" . }}
{{- $name := printf "%s-backup" ($base | trunc 45 | trimSuffix "-") }}
{{- if not (or $backup.disk $backup.existingClaim) }}
{{- fail "backup.schedule needs a place for the files: set backup.disk or backup.existingClaim" }}
{{- end }}
{{- $hasAgent := or (.Values.auth).enabled (.Values.tls).enabled }}
{{- if and $hasAgent (or $backup.secret (contains `"--from` (toJson $backup.extraArgs))) }}
{{- fail "with auth or tls, backups need no login: remove backup.secret and the --from options" }}
{{- end }}
{{- if not $backup.existingClaim }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  labels: {{ include "raftcached.labels" (list $ $name) }}
  # Backups must outlive the release.
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  accessModes: [ReadWriteOnce]
  {{- with $backup.storageClass | default .Values.storageClass | default (dig "storageClass" "" (.Values.global | default dict)) }}
  storageClassName: {{ ternary "" . (eq . "-") | quote }}
  {{- end }}
  resources: {requests: {storage: {{ $backup.disk }}}}
---
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  labels: {{ include "raftcached.labels" (list $ $name) }}
spec:
  schedule: {{ $backup.schedule | quote }}
  concurrencyPolicy: Forbid
  {{- if $backup.reader }}
  # A backup could remove the file that is being restored.
  suspend: true
  {{- end }}
  jobTemplate:
    spec:
      backoffLimit: 2
      # A job that hangs would prevent all later ones.
      activeDeadlineSeconds: 21600
      template:
        {{- $args := list "backup" "--dir" "/backups" "--keep" (toString (int ($backup.keep | default 7))) }}
        {{- $run := dict }}
        {{- if $hasAgent }}
        {{- $run = include "raftcached.backup-with-agent" . | fromYaml }}
        {{- else }}
        {{- $args = concat $args (list "--from" (printf "%s:11211" $base)) }}
        {{- end }}
        {{- $_ := set $run "args" (concat $args ($backup.extraArgs | default list)) }}
        {{- $pod := dict "top" . "name" $name "run" $run "hasAgent" $hasAgent }}
        {{- include "raftcached.backup-pod" $pod | nindent 8 }}
{{- if not $backup.existingClaim }}
{{- $pod := include "raftcached.backup-pod" (dict "top" . "name" $name "run" (dict "args" (list "--version"))) }}
---
# With WaitForFirstConsumer, the claim stays pending until a pod uses it, and `helm --wait` would time out.
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a Job cannot be changed, so other values need another name.
  name: {{ $name }}-{{ sha256sum $pod | trunc 8 }}
  labels: {{ include "raftcached.labels" (list $ $name) }}
spec:
  activeDeadlineSeconds: 21600
  template:
    {{- $pod | nindent 4 }}
{{- end }}
{{- if $backup.reader }}
{{- $run := dict "command" (list "sh" "-c" "trap exit TERM; sleep infinity & wait") }}
{{- $pod := include "raftcached.backup-pod" (dict "top" . "name" $name "run" $run) | fromYaml }}
{{- $_ := set $pod.metadata "name" (printf "%s-reader" $name) }}
---
apiVersion: v1
kind: Pod
{{ toYaml $pod }}
{{- end }}
{{- end }}
