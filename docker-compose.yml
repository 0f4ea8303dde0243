# Three nodes that form a cluster, and an agent: one address that survives the loss of any node.
#
#   docker compose up -d
#   open http://127.0.0.1:31210                    the console; wait for "OK"
#   printf 'set k 0 0 5\r\nhello\r\nquit\r\n' | nc 127.0.0.1 11210
#   docker compose kill n1
#   printf 'get k\r\nquit\r\n' | nc 127.0.0.1 11210
#   docker compose start n1                        catches up, and takes its place
#
# The nodes themselves are on 11211 to 11213. Their items survive `down`, but not `down --volumes`.
# The ports are published on loopback: memcached's protocol has no password unless you give it one.
#
# Version 1 of Compose, Debian's `docker-compose`, takes the same commands.

x-node: &node
  image: raftcached
  # Nobody else's image of this name is used.
  pull_policy: never
  # The demonstration kills nodes and must see them stay dead until they are started again. For
  # production say `unless-stopped`.
  restart: "no"
  # It needs nothing of the machine but its ports and its volume.
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Compose replaces nobody for this, so "healthy" may mean that clients are served.
  healthcheck:
    test: ["CMD", "raftcached", "health"]
    interval: 2s
    timeout: 3s
    start_period: 1h
    retries: 3

# What all nodes share. A node's peer address is its service name: the others dial it by that name,
# so a node that comes back under another IP address is found again.
x-environment: &environment
  RAFTCACHED_JOIN: n1:21211,n2:21211,n3:21211
  RAFTCACHED_BOOTSTRAP_EXPECT: "3"
  RAFTCACHED_DATA_DIR: /data
  RAFTCACHED_ADMIN_LISTEN: 127.0.0.1:31211
  # Peers are on this file's own network, where nobody else is. Across machines, give the nodes
  # node.secret from `raftcached secret` instead, with RAFTCACHED_SECRET_FILE.
  RAFTCACHED_INSECURE_PEERS: "true"

services:
  # The only service that builds the image: Compose would build it for all of them at once, and fail.
  n1:
    <<: *node
    build: .
    hostname: n1
    environment:
      <<: *environment
      RAFTCACHED_NAME: n1
      RAFTCACHED_PEER_LISTEN: n1:21211
    volumes:
      - n1:/data
    ports:
      - "127.0.0.1:${RAFTCACHED_N1_PORT:-11211}:11211"

  n2:
    <<: *node
    depends_on: [n1]
    hostname: n2
    environment:
      <<: *environment
      RAFTCACHED_NAME: n2
      RAFTCACHED_PEER_LISTEN: n2:21211
    volumes:
      - n2:/data
    ports:
      - "127.0.0.1:${RAFTCACHED_N2_PORT:-11212}:11211"

  n3:
    <<: *node
    depends_on: [n1]
    hostname: n3
    environment:
      <<: *environment
      RAFTCACHED_NAME: n3
      RAFTCACHED_PEER_LISTEN: n3:21211
    volumes:
      - n3:/data
    ports:
      - "127.0.0.1:${RAFTCACHED_N3_PORT:-11213}:11211"

  # The address for applications: `agent:11211` in this file's network, 127.0.0.1:11210 on the host.
  agent:
    <<: *node
    depends_on: [n1]
    hostname: agent
    command: [agent, --cluster, "n1:21211,n2:21211,n3:21211"]
    environment:
      # The console. Callers from outside the container can only read.
      RAFTCACHED_ADMIN_LISTEN: 0.0.0.0:31211
    ports:
      - "127.0.0.1:${RAFTCACHED_AGENT_PORT:-11210}:11211"
      - "127.0.0.1:${RAFTCACHED_CONSOLE_PORT:-31210}:31211"

volumes:
  n1:
  n2:
  n3:
