# A Unix socket on a volume, for another container.
services:
  cache:
    image: memcached:alpine
    user: memcache:memcache
    network_mode: none
    command: -s /home/memcache/cache.sock -a 0666 -m 32
    volumes: ["sockets:/home/memcache"]
    healthcheck:
      test: test -S ~/cache.sock
      interval: 1s

volumes:
  sockets:
