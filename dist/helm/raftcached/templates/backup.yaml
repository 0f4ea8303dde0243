{{- /* The template of a pod with the backups' volume. `run` has the container's command or arguments. */}}
{{- define "raftcached.backup-pod" -}}
{{- $backup := .Values.backup }}
{{- $name := .name -}}
metadata:
  labels:
    {{- merge (dict "app" $name) (.Values.podLabels | default dict) | toYaml | nindent 4 }}
  {{- with .Values.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  restartPolicy: Never
  {{- $own := dict "nodeSelector" .Values.nodeSelector "tolerations" .Values.tolerations }}
  {{- include "raftcached.pod-fields" (list .Values $own) | nindent 2 }}
  securityContext:
    runAsNonRoot: true
    fsGroup: 11211
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: backup
      image: {{ include "raftcached.image" (list .Values .Values.image) }}
      imagePullPolicy: {{ .Values.imagePullPolicy | default "IfNotPresent" }}
      {{- toYaml .run | nindent 6 }}
      resources:
        {{- $resources := dict "requests" (dict "cpu" "100m" "memory" "128Mi") }}
        {{- mergeOverwrite $resources ($backup.resources | default dict) | toYaml | nindent 8 }}
      securityContext:
        {{- include "raftcached.container-security" . | nindent 8 }}
      volumeMounts:
        - {name: backups, mountPath: /backups}
        {{- if $backup.secret }}
        - {name: secret, mountPath: /secret, readOnly: true}
        {{- end }}
  volumes:
    - {name: backups, persistentVolumeClaim: {claimName: {{ $backup.existingClaim | default $name | quote }}}}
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
{{- if not $backup.existingClaim }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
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
  labels: {app: {{ $name }}}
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
        {{- $args := list "backup" "--dir" "/backups" "--keep" (toString (int ($backup.keep | default 7))) "--from" (printf "%s:11211" $base) }}
        {{- $run := dict "args" (concat $args ($backup.extraArgs | default list)) }}
        {{- include "raftcached.backup-pod" (dict "Values" .Values "name" $name "run" $run) | nindent 8 }}
{{- if not $backup.existingClaim }}
{{- $pod := include "raftcached.backup-pod" (dict "Values" .Values "name" $name "run" (dict "args" (list "--version"))) }}
---
# With WaitForFirstConsumer, the claim stays pending until a pod uses it, and `helm --wait` would time out.
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a Job cannot be changed, so other values need another name.
  name: {{ $name }}-{{ sha256sum $pod | trunc 8 }}
  labels: {app: {{ $name }}}
spec:
  activeDeadlineSeconds: 21600
  template:
    {{- $pod | nindent 4 }}
{{- end }}
{{- if $backup.reader }}
{{- $run := dict "command" (list "sh" "-c" "trap exit TERM; sleep infinity & wait") }}
{{- $pod := include "raftcached.backup-pod" (dict "Values" .Values "name" $name "run" $run) | fromYaml }}
{{- $_ := set $pod.metadata "name" (printf "%s-reader" $name) }}
---
apiVersion: v1
kind: Pod
{{ toYaml $pod }}
{{- end }}
{{- end }}
