# An upgrade keeps what is installed for disk, secret, intermediateCA, networkPolicy.clients and spread, unless
# you set them. Without access to the cluster, as under Argo CD, they must be set: see docs/helm.md.

# Image of the nodes and agents, with its registry and tag. The Dockerfile of the repository builds it.
image: raftcached

# Image of the agents, if it is another one. Nodes are upgraded first, and agents when all nodes are ready.
agentImage: ""

# Number of nodes: three survive the loss of one, five the loss of two.
replicas: 3

# Number of clusters that share the keys, each with `replicas` nodes. `raftcached grow` gives keys to a new
# one, and `raftcached shrink` must take them away before this value is lowered: see docs/kubernetes.md.
shards: 1

# MiB for items. Each node holds all items of its shard, and its pod gets twice as much and 512 MiB.
memory: 512

# Shares of `memory` for keys with a prefix, as for --reserve, such as ["memc.sess.key.=25%"].
reserve: []
# The share for the keys of known session stores, as for --session-reserve. Most sites need none.
sessionReserve: ""

# Size of each node's disk, which Kubernetes cannot change later. Default: four times `memory` plus 128Mi,
# and at least 4Gi. With "none", all items are lost when all pods end.
disk: ""

# Whether a disk below three times `memory` is accepted, for a release that already has one. It may fill up.
allowSmallDisk: false

# Storage class of the disks; "-" is the empty class. Default: global.storageClass, or the cluster's.
storageClass: ""

# Name of a Secret with node.secret and agent.secret from `raftcached secret`, for mutual TLS between nodes
# and agents. Each pod mounts only its own file. Default: the chart generates the Secret NAME-peers.
secret: ""
# States that the installed nodes run without TLS. A new release refuses it.
insecurePeers: false

# Instead of `secret`: per-node certificates from the Secrets NAME-certificates and NAME-agent-certificate.
certificates: false
# With `certificates`: a CA issuer of cert-manager that issues them instead, such as {name: peers}.
issuerRef: {}
# Whether issuerRef signs a CA for this release, whose key outlasts all renewals. Default: true.
intermediateCA: null

# Who reaches the client ports of nodes and agents. Metrics are open to all namespaces.
networkPolicy:
  # namespace (the default) admits the pods of the release's namespace and extraClients; or anywhere.
  clients: ""
  # Peers of a NetworkPolicy, such as [{namespaceSelector: {matchLabels: {team: shop}}}].
  extraClients: []

# required (the default): nodes share a machine only if there are fewer machines than nodes, and a pod waits
# for room. preferred: they also share one if the others are full.
spread: ""

# Passwords for the clients of nodes and agents: see docs/helm.md. Set one of the three sources.
auth:
  enabled: false
  # How memcached clients log in: sasl (binary protocol) or text. Redis clients work with both.
  protocol: sasl
  # Source 1: a Secret whose key `users` has lines `name:password`.
  existingSecret: ""
  # Source 2: a Secret with a bare password, and during a rotation the key `second-password`.
  existingPasswordSecret: ""
  existingSecretPasswordKey: memcached-password
  # Source 3: a password, and another one during a rotation. Helm stores both with the release.
  password: ""
  secondPassword: ""
  # The user of sources 2 and 3. A Redis client that sends only a password is the user `default`.
  username: default

# TLS for the clients of nodes and agents.
tls:
  enabled: false
  # A Secret with the certificate, and the names of its keys. The defaults fit cert-manager.
  existingSecret: ""
  certFilename: tls.crt
  certKeyFilename: tls.key
  certCAFilename: ca.crt
  # Whether clients need a certificate from the CA in certCAFilename.
  authClients: false

# Objects for the Prometheus Operator. `labels` are those by which your Prometheus selects them.
metrics:
  # The label `job` of the nodes. Default: raftcached@NAMESPACE/NAME.
  jobName: ""
  podMonitor:
    enabled: false
    # At most 30s, because the alerts need two samples a minute.
    interval: 15s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}

# The Service NAME, for clients without an agent: see docs/without-an-agent.md.
service:
  # Default: ClusterIP.
  type: ""
  annotations: {}

# Whether an agent runs on every machine, for the applications there.
agents: true

# Whether nodes and agents also serve Redis session stores, on port 6379: see docs/redis.md.
redis: false

# The longest time that a pod waits for other nodes to return, if its end would cost the quorum.
quorumWaitSeconds: 3600

backup:
  # When a CronJob saves all items, such as "*/5 * * * *": sessions are short. Default: never.
  schedule: ""
  # Number of files to keep.
  keep: 7
  # Size and class of the claim NAME-backup, which outlives the release; or the name of your own claim.
  disk: ""
  storageClass: ""
  existingClaim: ""
  # For a restore: suspends the CronJob, and starts the pod NAME-backup-reader with the files at /backups.
  reader: false
  # Further options of `raftcached backup`, and a Secret with their files, which is mounted at /secret.
  # With `auth` or `tls`, backups need neither a password nor a CA here.
  extraArgs: []
  secret: ""
  resources: {}

# NAME, the name of the objects, is the release's, and RELEASE-raftcached in a subchart. nameOverride makes it
# RELEASE-OVERRIDE, and fullnameOverride replaces it. Do not change it later: a new name is a new, empty cluster.
# A subchart that is rendered without access to the cluster needs one of the two.
nameOverride: ""
fullnameOverride: ""

# Labels for all objects and pods.
commonLabels: {}

# Fields that replace the chart's own in all pods, such as {fsGroup: 1001}; {enabled: false} omits
# all fields. The chart's own meet the Pod Security Standard `restricted`.
podSecurityContext: {}
containerSecurityContext: {}

# No pod calls the Kubernetes API, so this may be false. Default: as the service account says.
automountServiceAccountToken: null

# For the pods of nodes and agents.
imagePullPolicy: IfNotPresent
imagePullSecrets: []
podAnnotations: {}
podLabels: {}
priorityClassName: ""
serviceAccountName: ""

# For the pods of nodes. `resources` is merged into those that follow from `memory`,
# topologySpreadConstraints replaces the spread over machines and zones, and affinity.podAntiAffinity that
# over zones.
affinity: {}
extraEnv: []
extraVolumeMounts: []
extraVolumes: []
nodeSelector: {}
resources: {}
tolerations: []
topologySpreadConstraints: []

# For the pods of agents. They have their own values, because every machine with applications needs an agent.
agentAffinity: {}
agentExtraEnv: []
agentExtraVolumeMounts: []
agentExtraVolumes: []
agentNodeSelector: {}
# Default: priorityClassName.
agentPriorityClassName: ""
agentResources: {}
agentTolerations: []

# Of a parent chart's global values, these are used: imageRegistry (for images that name no registry),
# imagePullSecrets, storageClass, and compatibility.openshift.adaptSecurityContext (auto or force).
# The value `enabled` is accepted for the parent's `condition`.
global: {}
