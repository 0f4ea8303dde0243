# An agent on every machine, for the applications there:
#
#   kubectl apply -f agents.yaml
#
# Applications connect to `raftcached-agent:11211` and reach the agent of their own machine. It keeps their
# connections whichever node of raftcached.yaml dies. application.yaml shows an agent for one application.
#
# raftcached.yaml explains the Secret, the variants and the label `raftcached-peers`.
---
apiVersion: v1
kind: Service
metadata:
  name: raftcached-agent
  labels: {app: raftcached-agent}
spec:
  # Only the agent on the machine of the client.
  internalTrafficPolicy: Local
  selector: {app: raftcached-agent}
  ports:
    - {name: memcached, port: 11211, targetPort: memcached}
---
# Admits clients from this namespace, and Prometheus from any.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: raftcached-agents
  labels: {app: raftcached-agent}
spec:
  podSelector:
    matchLabels: {app: raftcached-agent, raftcached-peers: tls}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: memcached}
      from:
        - podSelector: {}
    - ports:
        - {port: metrics}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: raftcached-agent
  labels: {app: raftcached-agent}
spec:
  selector:
    matchLabels: {app: raftcached-agent, raftcached-peers: tls}
  # Starts the new agent of a machine before the old one stops.
  updateStrategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      # The network policy of the nodes admits the label `raftcached-agent`.
      labels: {app: raftcached-agent, raftcached-agent: "true", raftcached-peers: tls}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "31212"
    spec:
      # Applications on a tainted or full machine need an agent too: see docs/kubernetes.md.
      #sessions tolerations: [{operator: Exists}]
      #sessions priorityClassName: raftcached
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 11211
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: agent
          image: raftcached
          imagePullPolicy: IfNotPresent
          args: [agent]
          env:
            - name: RAFTCACHED_AGENT_CLUSTER
              value: "raftcached-0.raftcached-nodes:21211,raftcached-1.raftcached-nodes:21211,raftcached-2.raftcached-nodes:21211"
            - {name: RAFTCACHED_LISTEN, value: "*"}
            - {name: RAFTCACHED_METRICS_LISTEN, value: "[::]:31212"}
            # Probes succeed while reads work, so that full disks do not empty the service.
            - {name: RAFTCACHED_HEALTH_EXCLUDE, value: write}
            # The service still sends connections to a pod for a moment after it was told to end.
            - {name: RAFTCACHED_DRAIN_DELAY, value: "5000"}
            - {name: RAFTCACHED_SECRET_FILE, value: /secret/agent.secret} #secret
            #certificates - {name: RAFTCACHED_PEER_CA, value: /certificates/ca.crt}
            #certificates - {name: RAFTCACHED_PEER_CERT, value: /certificates/agent.crt}
            #certificates - {name: RAFTCACHED_PEER_KEY, value: /certificates/agent.key}
          ports:
            - {name: memcached, containerPort: 11211}
            - {name: metrics, containerPort: 31212}
          # Clients that read slowly make up the difference. An agent has nothing to lose.
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 320Mi}
          # An agent that never reached the cluster does not replace one that works.
          startupProbe:
            exec: {command: [raftcached, health]}
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 3600
          # Without a majority of the nodes, agents stay in the service: their clients get an error at once
          # where they would otherwise wait for a connection.
          readinessProbe:
            exec: {command: [raftcached, health, --live]}
            periodSeconds: 2
            timeoutSeconds: 3
          livenessProbe:
            exec: {command: [raftcached, health, --live]}
            periodSeconds: 5
            timeoutSeconds: 3
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true} #secret
            #certificates - {name: certificates, mountPath: /certificates, readOnly: true}
      volumes:
        - name: secret #secret
          secret: #secret
            secretName: raftcached #secret
            defaultMode: 0440 #secret
            items: [{key: agent.secret, path: agent.secret}] #secret
        #certificates - {name: certificates, secret: {secretName: raftcached-agent-certificate, defaultMode: 0440}}
