# A raftcached node as a container image.
#
#   docker build -t raftcached .
#   docker run -p 127.0.0.1:11211:11211 raftcached          one node, a memcached on 11211
#   docker run -p 127.0.0.1:11211:11211 raftcached memcached -m 64      with memcached's own command
#   docker compose up -d                                    three nodes that form a cluster
#
# Only instructions that every builder knows are used (no RUN --mount), so that the engine and the
# docker-compose (version 1) of Debian 12 can build it. tests/docker/run.sh does.

FROM rust:1.95-bookworm AS builder
WORKDIR /src
COPY . .
# "dev" is built in a quarter of the time.
ARG PROFILE=dist
# The image's own target folder: a CARGO_TARGET_DIR of the builder must not move the binary.
RUN cargo build --profile $PROFILE --locked --package raftcached --bin raftcached \
        --target-dir /build \
    && mv /build/*/raftcached /usr/local/bin/

FROM debian:bookworm-slim
# A fixed number, so that an orchestrator can check "not root" without reading /etc/passwd.
RUN groupadd --system --gid 11211 raftcached \
    && useradd --uid 11211 --gid 11211 --no-log-init --home-dir /nonexistent \
        --shell /usr/sbin/nologin raftcached
COPY --from=builder /usr/local/bin/raftcached /usr/local/bin/raftcached
USER 11211:11211

# Clients, peers, admin HTTP. The last two are not for the outside world.
EXPOSE 11211 21211 31211

# Exec form: the image has no need of a shell, and the binary asks its own /livez. Not /readyz: without
# a quorum no node is ready, and whoever replaces "unhealthy" containers would delete all copies.
HEALTHCHECK --interval=2s --timeout=3s --start-period=1h --retries=3 \
    CMD ["raftcached", "health", "--live"]

# The binary is process 1: SIGTERM reaches it and starts its orderly stop (leadership moves first).
ENTRYPOINT ["raftcached"]
# raftcached listens on loopback unless told otherwise. A container's loopback reaches nobody, so
# the image says the wider address for its operator, also where memcached's options are all that it is
# given; which of it is seen outside, `-p` decides. `*` is all addresses, of IPv6 too.
ENV RAFTCACHED_LISTEN=*
CMD ["server"]
