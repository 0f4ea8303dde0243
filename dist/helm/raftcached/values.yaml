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

# Size of each node's disk, such as 4Gi: at least four times `memory`. Without disks, all items are lost
# when all pods end. Choose before the first start: Kubernetes cannot change this value later.
disk: ""

# Whether nodes and agents prove themselves with certificates, from the secrets RELEASE-certificates and
# RELEASE-agent-certificate. Choose before the first start: nodes with and without them do not talk.
certificates: false

# Whether an agent runs on every machine, for the applications there.
agents: true

# Whether nodes and agents also serve Redis session stores, on port 6379: see docs/redis.md.
redis: false
