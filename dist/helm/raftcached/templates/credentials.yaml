{{- $base := include "raftcached.name" . }}
{{- $auth := .Values.auth | default dict }}
{{- if and $auth.enabled $auth.password }}
{{- $users := "" }}
{{- range compact (list $auth.password $auth.secondPassword) }}
{{- $users = printf "%s%s:%s\n" $users ($auth.username | default "default") . }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $base }}-auth
  labels: {{ include "raftcached.labels" (list $ $base) }}
data:
  users: {{ b64enc $users | quote }}
{{- end }}

{{- if .Values.issuerRef }}
{{- $roles := dict (print $base "-agent") "agent" }}
{{- range $shard := until (int (.Values.shards | default 1)) }}
{{- range until (int (max 1 $.Values.replicas)) }}
{{- $_ := set $roles (printf "%s-%d" (include "raftcached.shard" (list $base $shard)) .) "node" }}
{{- end }}
{{- end }}
{{- range $name, $role := $roles }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-peer
  labels: {{ include "raftcached.labels" (list $ $base) }}
spec:
  secretName: {{ $name }}-peer
  commonName: {{ $name }}
  uris: ["raftcached://{{ $role }}/{{ $name }}"]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
  issuerRef: {{ toJson $.Values.issuerRef }}
{{- end }}
{{- end }}
