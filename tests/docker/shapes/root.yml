# Root starts the server, which changes its user.
services:
  cache:
    image: memcached:alpine
    ports: ["127.0.0.1::11211"]
    user: root
    command: memcached -u memcache -m 72 -l 0.0.0.0 -vv
    healthcheck:
      test: netstat -ltn | grep -c 11211 && ps aux | grep '^memcache '
      interval: 1s
