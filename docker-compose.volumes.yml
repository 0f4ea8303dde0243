# Gives each node of docker-compose.yml a volume, so that items survive `down` and `up`:
#
#   docker compose -f docker-compose.yml -f docker-compose.volumes.yml up -d
#
# Use it from the first start: adding or omitting it replaces all nodes at once, without their items.
# `down --volumes` deletes the items.

services:
  n1:
    environment:
      RAFTCACHED_DATA_DIR: /data
    volumes:
      - n1:/data

  n2:
    environment:
      RAFTCACHED_DATA_DIR: /data
    volumes:
      - n2:/data

  n3:
    environment:
      RAFTCACHED_DATA_DIR: /data
    volumes:
      - n3:/data

volumes:
  n1:
  n2:
  n3:
