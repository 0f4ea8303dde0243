# A wrapper calls the image's entry point, and an application waits for the health check.
services:
  cache:
    image: memcached:alpine
    ports: ["127.0.0.1::11211"]
    environment: [MEGABYTES=112]
    entrypoint: [/bin/ash, -c, "exec docker-entrypoint.sh -m $$MEGABYTES"]
    healthcheck:
      test: echo -e 'stats\nquit' | nc localhost 11211 | grep uptime
      interval: 1s

  application:
    image: memcached:alpine
    depends_on:
      cache: {condition: service_healthy}
    command: nc -z cache 11211
