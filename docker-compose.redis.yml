# Opens the agent and the nodes of docker-compose.yml for Redis session stores, too:
#
#   docker compose -f docker-compose.yml -f docker-compose.redis.yml up -d
#   redis-cli -p 6378 set k hello
#   redis-cli -p 6380 get k

services:
  n1:
    environment:
      RAFTCACHED_REDIS_LISTEN: "*:6379"
    ports:
      - "127.0.0.1:${RAFTCACHED_N1_REDIS_PORT:-6379}:6379"

  n2:
    environment:
      RAFTCACHED_REDIS_LISTEN: "*:6379"
    ports:
      - "127.0.0.1:${RAFTCACHED_N2_REDIS_PORT:-6380}:6379"

  n3:
    environment:
      RAFTCACHED_REDIS_LISTEN: "*:6379"
    ports:
      - "127.0.0.1:${RAFTCACHED_N3_REDIS_PORT:-6381}:6379"

  agent:
    environment:
      RAFTCACHED_REDIS_LISTEN: "*:6379"
    ports:
      - "127.0.0.1:${RAFTCACHED_AGENT_REDIS_PORT:-6378}:6379"
