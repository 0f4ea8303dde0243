{{- if .Values.agents }}
{{- $base := include "raftcached.name" . }}
{{- $name := printf "%s-agent" $base -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
spec:
  internalTrafficPolicy: Local
  selector: {app: {{ $name }}}
  ports:
    - {name: memcached, port: 11211, targetPort: memcached}
    {{- if .Values.redis }}
    - {name: redis, port: 6379, targetPort: redis}
    {{- end }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
spec:
  selector:
    matchLabels: {app: {{ $name }}}
  # Starts the new agent of a machine before the old one stops.
  updateStrategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      {{- include "raftcached.pod-metadata" (list .Values (dict "app" $name "raftcached-agent" "true")) | nindent 6 }}
    spec:
      {{- $own := dict "nodeSelector" .Values.agentNodeSelector "tolerations" .Values.agentTolerations "affinity" .Values.agentAffinity }}
      {{- include "raftcached.pod-fields" (list .Values $own) | nindent 6 }}
      securityContext:
        runAsNonRoot: true
        fsGroup: 11211
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: agent
          image: {{ include "raftcached.image" (list .Values (.Values.agentImage | default .Values.image)) }}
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
            {{- if .Values.certificates }}
            - {name: RAFTCACHED_PEER_CA, value: /certificates/ca.crt}
            - {name: RAFTCACHED_PEER_CERT, value: /certificates/agent.crt}
            - {name: RAFTCACHED_PEER_KEY, value: /certificates/agent.key}
            {{- else if .Values.secret }}
            - {name: RAFTCACHED_SECRET_FILE, value: /secret/agent.secret}
            {{- end }}
            {{- with .Values.agentExtraEnv }}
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
          {{- if .Values.certificates }}
          volumeMounts:
            - {name: certificates, mountPath: /certificates, readOnly: true}
          {{- else if .Values.secret }}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
          {{- end }}
      {{- if .Values.certificates }}
      volumes:
        - {name: certificates, secret: {secretName: {{ $name }}-certificate, defaultMode: 0440}}
      {{- else if .Values.secret }}
      volumes:
        # Only this key, because the holder of node.secret can be any node.
        - name: secret
          secret:
            secretName: {{ .Values.secret | quote }}
            defaultMode: 0440
            items: [{key: agent.secret, path: agent.secret}]
      {{- end }}
{{- end }}
