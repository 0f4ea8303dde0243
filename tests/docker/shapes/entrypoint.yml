# The entry point is replaced.
services:
  cache:
    image: memcached:alpine
    ports: ["127.0.0.1::11211"]
    entrypoint: memcached -m 256
    healthcheck:
      test: [CMD, nc, -z, localhost, "11211"]
      interval: 1s
