# An option shares a word with its value, and the health check never says quit.
services:
  cache:
    image: memcached:alpine
    ports: ["127.0.0.1::11211"]
    entrypoint: [memcached, -m 96, --verbose, --enable-largepages]
    healthcheck:
      test: echo stats | nc 127.0.0.1 11211
      interval: 1s
