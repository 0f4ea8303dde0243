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

{{- $trust := include "raftcached.peer-trust" . | fromJson }}
{{- if eq $trust.kind "generated" }}
{{- $secret := dig "data" "node.secret" "" (lookup "v1" "Secret" .Release.Namespace $trust.secret) }}
{{- if not $secret }}
{{- /* Nodes need the key in PKCS #8, which Helm writes only for Ed25519. */}}
{{- $authority := genCAWithKey "raftcached CA" 36500 (genPrivateKey "ed25519") }}
{{- $secret = print $authority.Cert $authority.Key | b64enc }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $trust.secret }}
  labels: {{ include "raftcached.labels" (list $ $base) }}
  # Pods still mount this Secret while an update replaces it with the user's.
  annotations:
    helm.sh/resource-policy: keep
data:
  node.secret: {{ quote $secret }}
{{- end }}

{{- if .Values.issuerRef }}
{{- $issuer := .Values.issuerRef }}
{{- if $trust.hasIntermediate }}
{{- $name := print $base "-peer-ca" }}
{{- $issuer = dict "name" $name }}
---
# Pods trust the name and the key of this CA. No renewal changes them, not even one of the CA above it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{ include "raftcached.labels" (list $ $base) }}
spec:
  secretName: {{ $name }}
  commonName: {{ $name }}
  isCA: true
  usages: [digital signature, cert sign]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {{ toJson .Values.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}
  labels: {{ include "raftcached.labels" (list $ $base) }}
spec:
  ca: {secretName: {{ $name }}}
{{- end }}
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
  issuerRef: {{ toJson $issuer }}
{{- end }}
{{- end }}
