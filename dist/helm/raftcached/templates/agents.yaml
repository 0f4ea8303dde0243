{{- if .Values.agents }}
{{- $base := include "raftcached.name" . }}
{{- $access := include "raftcached.access" (list . "") | fromYaml }}
{{- $image := .Values.agentImage | default .Values.image }}
{{- $init := compact (list (include "raftcached.secret-writer" (list $ $image)) (include "raftcached.password-writer" (list $ $image))) }}
{{- $name := printf "%s-agent" $base -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ include "raftcached.labels" (list $ $name) }}
spec:
  internalTrafficPolicy: Local
  selector: {app: {{ $name }}}
  ports:
    - {name: memcached, port: 11211, targetPort: memcached}
    {{- if .Values.redis }}
    - {name: redis, port: 6379, targetPort: redis}
    {{- end }}
{{- /* Policies add up, so one that admits everybody would undo the user's own. */}}
{{- if eq (include "raftcached.clients" .) "namespace" }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{ include "raftcached.labels" (list $ $name) }}
spec:
  podSelector:
    matchLabels: {app: {{ $name }}}
  policyTypes: [Ingress]
  ingress:
    {{- include "raftcached.client-ingress" . | nindent 4 }}
{{- end }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  labels: {{ include "raftcached.labels" (list $ $name) }}
spec:
  selector:
    matchLabels: {app: {{ $name }}}
  # Starts the new agent of a machine before the old one stops.
  updateStrategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      {{- include "raftcached.pod-metadata" (list .Values $init (dict "app" $name "raftcached-agent" "true")) | nindent 6 }}
    spec:
      {{- $own := dict "nodeSelector" .Values.agentNodeSelector "tolerations" .Values.agentTolerations "affinity" .Values.agentAffinity }}
      {{- $_ := set $own "priorityClassName" .Values.agentPriorityClassName }}
      {{- include "raftcached.pod-fields" (list .Values $own) | nindent 6 }}
      securityContext:
        {{- include "raftcached.pod-security" (list $ false) | nindent 8 }}
      {{- with $init }}
      initContainers:
        {{- join "\n" . | nindent 8 }}
      {{- end }}
      containers:
        - name: agent
          image: {{ include "raftcached.image" (list .Values $image) }}
          imagePullPolicy: {{ .Values.imagePullPolicy | default "IfNotPresent" }}
          args: [agent]
          env:
            - {name: RAFTCACHED_AGENT_CLUSTER, value: {{ include "raftcached.peers" (list $base .Values.replicas) | quote }}}
            - {name: RAFTCACHED_LISTEN, value: "*"}
            {{- if .Values.redis }}
            - {name: RAFTCACHED_REDIS_LISTEN, value: "*:6379"}
            {{- end }}
            - {name: RAFTCACHED_METRICS_LISTEN, value: "[::]:31212"}
            # Probes succeed while reads work, so that full disks do not empty the service.
            - {name: RAFTCACHED_HEALTH_EXCLUDE, value: write}
            # The service still sends connections to a pod for a moment after it was told to end.
            - {name: RAFTCACHED_DRAIN_DELAY, value: "5000"}
            {{- with concat $access.env (.Values.agentExtraEnv | default list) }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: memcached, containerPort: 11211}
            {{- if .Values.redis }}
            - {name: redis, containerPort: 6379}
            {{- end }}
            - {name: metrics, containerPort: 31212}
          resources:
            {{- $resources := dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "memory" "320Mi") }}
            {{- mergeOverwrite $resources (.Values.agentResources | default dict) | toYaml | nindent 12 }}
          # An agent that never reached the cluster does not replace one that works.
          startupProbe:
            exec: {command: [raftcached, health]}
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 3600
          readinessProbe:
            exec: {command: [raftcached, health, --live]}
            periodSeconds: 2
            timeoutSeconds: 3
          livenessProbe:
            exec: {command: [raftcached, health, --live]}
            periodSeconds: 5
            timeoutSeconds: 3
          securityContext:
            {{- include "raftcached.container-security" . | nindent 12 }}
          {{- with concat $access.volumeMounts (.Values.agentExtraVolumeMounts | default list) }}
          volumeMounts:
            {{- toYaml . | nindent 12 }}
          {{- end }}
      {{- with concat $access.volumes (.Values.agentExtraVolumes | default list) }}
      volumes:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
