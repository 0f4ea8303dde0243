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
  jobTemplate:
    spec:
      backoffLimit: 2
      # A job that hangs would prevent all later ones.
      activeDeadlineSeconds: 21600
      template:
        metadata:
          labels:
            {{- merge (dict "app" $name) (.Values.podLabels | default dict) | toYaml | nindent 12 }}
          {{- with .Values.podAnnotations }}
          annotations:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          restartPolicy: Never
          {{- $own := dict "nodeSelector" .Values.nodeSelector "tolerations" .Values.tolerations }}
          {{- include "raftcached.pod-fields" (list .Values $own) | nindent 10 }}
          securityContext:
            runAsNonRoot: true
            fsGroup: 11211
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: {{ include "raftcached.image" (list .Values .Values.image) }}
              imagePullPolicy: {{ .Values.imagePullPolicy | default "IfNotPresent" }}
              args:
                {{- $args := list "backup" "--dir" "/backups" "--keep" (toString (int ($backup.keep | default 7))) "--from" (printf "%s:11211" $base) }}
                {{- concat $args ($backup.extraArgs | default list) | toYaml | nindent 16 }}
              resources:
                {{- $resources := dict "requests" (dict "cpu" "100m" "memory" "128Mi") }}
                {{- mergeOverwrite $resources ($backup.resources | default dict) | toYaml | nindent 16 }}
              securityContext:
                {{- include "raftcached.container-security" . | nindent 16 }}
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
