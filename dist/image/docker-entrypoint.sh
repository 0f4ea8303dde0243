#!/bin/sh
# Runs a command of raftcached, a server with memcached's options, or any other program.
# memcached's image has an entry point of this name, which start scripts call.

# A replacement of memcached runs under that name, because health checks look for the process.
case "$1 ${2--}" in
    "memcached -"*) exec "$@" ;;
    "server -") [ -n "$RAFTCACHED_JOIN" ] || exec memcached "$@" ;;
esac
case $1 in
    -h | --help | help | server | agent) ;;
    "" | -* | memcached) exec memcached "$@" ;;
    # A command of raftcached comes first, because `top` is also a program.
    *) if command -v "$1" > /dev/null && ! raftcached help "$1" > /dev/null 2>&1; then exec "$@"; fi ;;
esac
exec raftcached "$@"
