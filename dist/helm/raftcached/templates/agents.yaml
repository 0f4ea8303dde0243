{{- if .Values.agents }}
{{- $name := printf "%s-agent" .Release.Name -}}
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
      labels: {app: {{ $name }}, raftcached-agent: "true"}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "31212"
    spec:
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 11211
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: agent
          image: {{ .Values.agentImage | default .Values.image }}
          imagePullPolicy: IfNotPresent
          args: [agent]
          env:
            - {name: RAFTCACHED_AGENT_CLUSTER, value: {{ include "peers" (list .Release.Name .Values.replicas) | quote }}}
            - {name: RAFTCACHED_LISTEN, value: "*"}
            {{- if .Values.redis }}
            - {name: RAFTCACHED_REDIS_LISTEN, value: "*:6379"}
            {{- end }}
            - {name: RAFTCACHED_METRICS_LISTEN, value: "[::]:31212"}
            # The service still sends connections to a pod for a moment after it was told to end.
            - {name: RAFTCACHED_DRAIN_DELAY, value: "5000"}
            {{- if .Values.certificates }}
            - {name: RAFTCACHED_PEER_CA, value: /certificates/ca.crt}
            - {name: RAFTCACHED_PEER_CERT, value: /certificates/agent.crt}
            - {name: RAFTCACHED_PEER_KEY, value: /certificates/agent.key}
            {{- end }}
          ports:
            - {name: memcached, containerPort: 11211}
            {{- if .Values.redis }}
            - {name: redis, containerPort: 6379}
            {{- end }}
            - {name: metrics, containerPort: 31212}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 320Mi}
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
            {{- include "container-security" . | nindent 12 }}
          {{- if .Values.certificates }}
          volumeMounts:
            - {name: certificates, mountPath: /certificates, readOnly: true}
          {{- end }}
      {{- if .Values.certificates }}
      volumes:
        - {name: certificates, secret: {secretName: {{ $name }}-certificate, defaultMode: 0440}}
      {{- end }}
{{- end }}
