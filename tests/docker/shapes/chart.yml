# The arguments and restrictions of a Helm chart, with a user that the image lacks.
services:
  cache:
    image: memcached:alpine
    ports: ["127.0.0.1::11211"]
    user: "1000:1000"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 256m
    command: [-m 200, "--extended=modern,track_sizes", -I 5m, -c 4096, -v, -u 11211]
    healthcheck:
      test: echo version | nc -vn -w 1 127.0.0.1 11211 | grep VERSION
      interval: 1s
