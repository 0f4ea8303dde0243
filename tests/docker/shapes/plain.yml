# No command, and a health check that looks for the process.
services:
  cache:
    image: memcached:latest
    ports: ["127.0.0.1::11211"]
    restart: always
    healthcheck:
      test: pidof memcached && pgrep -x memcached
      interval: 1s
