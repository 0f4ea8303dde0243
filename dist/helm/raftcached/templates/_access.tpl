{{/* Passwords and TLS. Each template gives a container's `env` and `volumeMounts`, and its pod's
`volumes`. No mount has a subPath, because Kubernetes would not update its files. */}}

{{/* TLS between nodes, from the chart's context and a shard's name, which is "" for an agent. */}}
{{- define "raftcached.peer-access" -}}
{{- $values := (first .).Values -}}
{{- $base := include "raftcached.name" (first .) -}}
{{- $shard := last . -}}
{{- $trust := include "raftcached.peer-trust" (first .) | fromJson -}}
{{- if eq $trust.kind "certificates" }}
{{- $own := empty $shard | ternary "agent" "$(RAFTCACHED_NAME)" }}
{{- $authority := or $trust.hasIntermediate (not $values.issuerRef) | ternary "ca" (print $own ".ca") }}
env:
  - {name: RAFTCACHED_PEER_CA, value: /certificates/{{ $authority }}.crt}
  - {name: RAFTCACHED_PEER_CERT, value: /certificates/{{ $own }}.crt}
  - {name: RAFTCACHED_PEER_KEY, value: /certificates/{{ $own }}.key}
volumeMounts:
  - {name: certificates, mountPath: /certificates, readOnly: true}
volumes:
  - name: certificates
    {{- if $values.issuerRef }}
    projected:
      defaultMode: 0440
      sources:
        {{- if $trust.hasIntermediate }}
        - secret:
            name: {{ $base }}-peer-ca
            items: [{key: tls.crt, path: ca.crt}]
        {{- end }}
        {{- /* Spare sources let `replicas` grow to nine without a restart. */}}
        {{- range until (empty $shard | ternary 1 (int (max 9 $values.replicas))) }}
        {{- $file := empty $shard | ternary "agent" (printf "%s-%d" $shard .) }}
        - secret:
            name: {{ empty $shard | ternary (print $base "-agent") $file }}-peer
            optional: {{ ge . (int (max 1 (min 3 $values.replicas))) }}
            items:
              {{- if not $trust.hasIntermediate }}
              - {key: ca.crt, path: {{ $file }}.ca.crt}
              {{- end }}
              - {key: tls.crt, path: {{ $file }}.crt}
              - {key: tls.key, path: {{ $file }}.key}
        {{- end }}
    {{- else }}
    secret:
      secretName: {{ $base }}-{{ empty $shard | ternary "agent-certificate" "certificates" }}
      defaultMode: 0440
    {{- end }}
{{- else if eq $trust.kind "secret" }}
{{- /* An agent gets only its own key, because the holder of node.secret can be any node. */}}
{{- $file := empty $shard | ternary "agent.secret" "node.secret" }}
env:
  - {name: RAFTCACHED_SECRET_FILE, value: /secret/{{ $file }}}
volumeMounts:
  - {name: secret, mountPath: /secret, readOnly: true}
volumes:
  - name: secret
    secret:
      secretName: {{ quote $trust.secret }}
      defaultMode: 0440
      items: [{key: {{ $file }}, path: {{ $file }}}]
{{- else if eq $trust.kind "generated" }}
{{- /* Of an agent's pod, only raftcached.secret-writer mounts the nodes' secret. */}}
env:
  - {name: RAFTCACHED_SECRET_FILE, value: /secret/{{ empty $shard | ternary "agent" "node" }}.secret}
volumeMounts:
  - {name: {{ empty $shard | ternary "agent-secret" "generated-secret" }}, mountPath: /secret, readOnly: true}
volumes:
  - name: generated-secret
    secret:
      secretName: {{ quote $trust.secret }}
      defaultMode: 0440
      items: [{key: node.secret, path: node.secret}]
  {{- if not $shard }}
  - {name: agent-secret, emptyDir: {medium: Memory}}
  {{- end }}
{{- else if $shard }}
env:
  - {name: RAFTCACHED_INSECURE_PEERS, value: "true"}
{{- end }}
{{- end -}}

{{/* Passwords for clients, from the chart's context. */}}
{{- define "raftcached.passwords" -}}
{{- $auth := .Values.auth | default dict -}}
{{- if $auth.enabled }}
env:
  {{- if eq ($auth.protocol | default "sasl") "sasl" }}
  - {name: RAFTCACHED_ENABLE_SASL, value: "true"}
  - {name: RAFTCACHED_SASL_PWDB, value: /auth/users}
  {{- else }}
  - {name: RAFTCACHED_AUTH_FILE, value: /auth/users}
  {{- end }}
volumeMounts:
  - {name: auth, mountPath: /auth, readOnly: true}
volumes:
  - name: auth
    {{- if $auth.existingPasswordSecret }}
    emptyDir: {medium: Memory}
    {{- else }}
    {{- $own := print (include "raftcached.name" .) "-auth" }}
    secret:
      secretName: {{ $auth.existingSecret | default $own | quote }}
      defaultMode: 0440
      items: [{key: users, path: users}]
    {{- end }}
{{- end }}
{{- end -}}

{{/* TLS for clients, from the chart's context. */}}
{{- define "raftcached.client-tls" -}}
{{- $tls := .Values.tls | default dict -}}
{{- if $tls.enabled }}
env:
  - {name: RAFTCACHED_ENABLE_SSL, value: "true"}
  - {name: RAFTCACHED_SSL_CHAIN_CERT, value: /tls/tls.crt}
  - {name: RAFTCACHED_SSL_KEY, value: /tls/tls.key}
  {{- if $tls.authClients }}
  - {name: RAFTCACHED_SSL_VERIFY_MODE, value: "2"}
  - {name: RAFTCACHED_SSL_CA_CERT, value: /tls/ca.crt}
  {{- end }}
volumeMounts:
  - {name: tls, mountPath: /tls, readOnly: true}
volumes:
  - name: tls
    secret:
      secretName: {{ quote $tls.existingSecret }}
      defaultMode: 0440
      items:
        - {key: {{ $tls.certFilename | default "tls.crt" | quote }}, path: tls.crt}
        - {key: {{ $tls.certKeyFilename | default "tls.key" | quote }}, path: tls.key}
        {{- if $tls.authClients }}
        - {key: {{ $tls.certCAFilename | default "ca.crt" | quote }}, path: ca.crt}
        {{- end }}
{{- end }}
{{- end -}}

{{/* The three templates above together, from the arguments of raftcached.peer-access. */}}
{{- define "raftcached.access" -}}
{{- $all := dict "env" list "volumeMounts" list "volumes" list -}}
{{- $passwords := include "raftcached.passwords" (first .) -}}
{{- $tls := include "raftcached.client-tls" (first .) -}}
{{- range list (include "raftcached.peer-access" .) $passwords $tls -}}
{{- range $field, $entries := fromYaml . -}}
{{- $_ := set $all $field (concat (get $all $field) $entries) -}}
{{- end -}}
{{- end -}}
{{- toYaml $all -}}
{{- end -}}

{{/* The container that makes a password file of bare passwords, from the chart's context and the
pod's image. It is empty if the pod needs none. */}}
{{- define "raftcached.password-writer" -}}
{{- $values := (first .).Values -}}
{{- $auth := $values.auth | default dict -}}
{{- if and $auth.enabled $auth.existingPasswordSecret -}}
- name: passwords
  image: {{ include "raftcached.image" (list $values (last .)) }}
  imagePullPolicy: {{ $values.imagePullPolicy | default "IfNotPresent" }}
  command:
    - sh
    - -ec
    - |
      umask 027
      line() { case $1 in *[![:space:]]*) printf '%s:%s\n' "$NAME" "$1" ;; esac; }
      { line "$FIRST"; line "$SECOND"; } > /auth/users
      [ -s /auth/users ] || { echo "the password in the Secret is empty: set one" >&2; exit 1; }
  env:
    - {name: NAME, value: {{ $auth.username | default "default" | replace "$" "$$" | quote }}}
    - name: FIRST
      valueFrom:
        secretKeyRef:
          name: {{ quote $auth.existingPasswordSecret }}
          key: {{ $auth.existingSecretPasswordKey | default "memcached-password" | quote }}
    - name: SECOND
      valueFrom:
        secretKeyRef:
          name: {{ quote $auth.existingPasswordSecret }}
          key: second-password
          optional: true
  # With equal requests and limits, a pod keeps its QoS class.
  resources:
    requests: {cpu: 50m, memory: 32Mi}
    limits: {cpu: 50m, memory: 32Mi}
  securityContext:
    {{- include "raftcached.container-security" (first .) | nindent 4 }}
  volumeMounts:
    - {name: auth, mountPath: /auth}
{{- end -}}
{{- end -}}

{{/* The container that issues an agent's secret from the generated one, because Helm cannot put a URI into
a certificate. It takes the chart's context and the pod's image, and is empty if the pod needs none. */}}
{{- define "raftcached.secret-writer" -}}
{{- $values := (first .).Values -}}
{{- if eq (include "raftcached.peer-trust" (first .) | fromJson).kind "generated" -}}
- name: secret
  image: {{ include "raftcached.image" (list $values (last .)) }}
  imagePullPolicy: {{ $values.imagePullPolicy | default "IfNotPresent" }}
  command:
    - sh
    - -ec
    - |
      umask 077
      cd /secret
      rm -rf ca
      mkdir ca
      sed -n '/BEGIN CERTIFICATE/,/END CERTIFICATE/p' /nodes/node.secret > ca/ca.crt
      ln -s /nodes/node.secret ca/ca.key
      raftcached cert issue agent --agent --days 3650 --dir ca
      cat ca/agent.crt ca/agent.key ca/ca.crt > agent.secret
      rm -r ca
  # With equal requests and limits, a pod keeps its QoS class.
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {cpu: 50m, memory: 64Mi}
  securityContext:
    {{- include "raftcached.container-security" (first .) | nindent 4 }}
  volumeMounts:
    - {name: generated-secret, mountPath: /nodes, readOnly: true}
    - {name: agent-secret, mountPath: /secret}
{{- end -}}
{{- end -}}

{{/* The ingress rules for clients and for Prometheus, from the chart's context. */}}
{{- define "raftcached.client-ingress" -}}
- ports:
    - {port: memcached}
    {{- if .Values.redis }}
    - {port: redis}
    {{- end }}
  {{- if eq (include "raftcached.clients" .) "namespace" }}
  from:
    - podSelector: {}
    {{- with (.Values.networkPolicy).extraClients }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
- ports:
    - {port: metrics}
{{- end -}}

{{/* Refuses values with which no pod could start, or which would admit the wrong clients. */}}
{{- define "raftcached.check-access" -}}
{{- if and .Values.secret .Values.certificates -}}
{{- fail "secret and certificates exclude each other: set one of them" -}}
{{- end -}}
{{- if and .Values.insecurePeers (or .Values.secret .Values.certificates) -}}
{{- fail "insecurePeers excludes secret and certificates: remove it" -}}
{{- end -}}
{{- if and .Values.issuerRef (not .Values.certificates) -}}
{{- fail "issuerRef issues per-node certificates: also set certificates=true" -}}
{{- end -}}
{{- if and (.Values.tls).enabled (not (.Values.tls).existingSecret) -}}
{{- fail "tls.enabled needs a certificate: set tls.existingSecret" -}}
{{- end -}}
{{- $auth := .Values.auth | default dict -}}
{{- if $auth.enabled -}}
{{- $sources := compact (list $auth.password $auth.existingSecret $auth.existingPasswordSecret) -}}
{{- if ne 1 (len $sources) -}}
{{- fail "set exactly one of auth.password, auth.existingSecret and auth.existingPasswordSecret" -}}
{{- end -}}
{{- if and $auth.secondPassword (not $auth.password) -}}
{{- fail "auth.secondPassword needs auth.password: add the second password to your Secret" -}}
{{- end -}}
{{- range compact (list $auth.password $auth.secondPassword) -}}
{{- if or (regexMatch `[\x00\r\n]` .) (lt 254 (len (print ($auth.username | default "default") .))) -}}
{{- fail "a password must be one line, and have at most 254 bytes together with auth.username" -}}
{{- end -}}
{{- if and (contains ":" .) (eq ($auth.protocol | default "sasl") "sasl") -}}
{{- fail "SASL would also admit the part of a password before its colon: choose one without" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
