# The command has only long options, and bash opens the port.
services:
  cache:
    image: memcached:1.6
    ports: ["127.0.0.1::11211"]
    command: [--conn-limit=512, --memory-limit=128, --threads=2, --max-item-size=8m]
    healthcheck:
      test: [CMD, timeout, "5", bash, -c, "< /dev/tcp/localhost/11211"]
      interval: 1s
