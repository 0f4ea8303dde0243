# An application with an agent in its own pod. Copy `initContainers`, `volumes`, `fsGroup` and the label
# `raftcached-agent` into the manifest of your application, which then connects to `localhost:11211`.
#
# Kubernetes 1.29 or later starts this agent before the application and stops it afterwards.
#
# raftcached.yaml explains the Secret, the variants and the label `raftcached-peers`.
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 2
  selector:
    matchLabels: {app: shop, raftcached-peers: tls}
  template:
    metadata:
      # The network policy of the nodes admits the label `raftcached-agent`.
      labels: {app: shop, raftcached-agent: "true", raftcached-peers: tls}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "31212"
    spec:
      containers:
        - name: shop
          image: shop
          env:
            - {name: MEMCACHED, value: "localhost:11211"}
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: raftcached-agent
          restartPolicy: Always
          image: raftcached
          imagePullPolicy: IfNotPresent
          args: [agent]
          env:
            - name: RAFTCACHED_AGENT_CLUSTER
              value: "raftcached-0.raftcached-nodes:21211,raftcached-1.raftcached-nodes:21211,raftcached-2.raftcached-nodes:21211"
            - {name: RAFTCACHED_LISTEN, value: localhost}
            - {name: RAFTCACHED_METRICS_LISTEN, value: "[::]:31212"}
            - {name: RAFTCACHED_SECRET_FILE, value: /secret/agent.secret} #secret
            #certificates - {name: RAFTCACHED_PEER_CA, value: /certificates/ca.crt}
            #certificates - {name: RAFTCACHED_PEER_CERT, value: /certificates/agent.crt}
            #certificates - {name: RAFTCACHED_PEER_KEY, value: /certificates/agent.key}
          ports:
            - {name: metrics, containerPort: 31212}
          # Clients that read slowly make up the difference. An agent has nothing to lose.
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 320Mi}
          startupProbe:
            exec: {command: [raftcached, health, --live]}
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 60
          livenessProbe:
            exec: {command: [raftcached, health, --live]}
            periodSeconds: 5
            timeoutSeconds: 3
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true} #secret
            #certificates - {name: certificates, mountPath: /certificates, readOnly: true}
      securityContext:
        fsGroup: 11211
      volumes:
        - name: secret #secret
          secret: #secret
            secretName: raftcached #secret
            defaultMode: 0440 #secret
            items: [{key: agent.secret, path: agent.secret}] #secret
        #certificates - {name: certificates, secret: {secretName: raftcached-agent-certificate, defaultMode: 0440}}
