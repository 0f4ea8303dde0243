# Another port, and no health check of its own.
services:
  cache:
    image: memcached:1.6
    ports: ["127.0.0.1::11311"]
    init: true
    command: memcached -p 11311 -U 0 -m 48 -o modern
