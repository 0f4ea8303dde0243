#!/bin/sh
# The image's own health check. It reports liveness, because no node is ready without a quorum, and
# an orchestrator that replaces unhealthy containers would then delete all copies.

raftcached health --live && exit 0
[ -z "$RAFTCACHED_ADMIN" ] || exit 1

# The admin port moves with -p, which this check cannot see. Then any open port counts, except that
# of Docker's name server: Swarm and Traefik send no client to a container that is never healthy.
ports=$(netstat -ltn 2> /dev/null | grep LISTEN | grep -vF ' 127.0.0.11:')
case $ports in
    "" | *" 127.0.0.1:31211 "* | *" 0.0.0.0:31211 "* | *" :::31211 "*) exit 1 ;;
esac
echo "the server listens at other ports: set RAFTCACHED_ADMIN to check that it responds"
