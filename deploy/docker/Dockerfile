# One binary and a user who owns nothing but its data. From the top of the tree: docker build -t cairn -f deploy/docker/Dockerfile .

FROM rust:1.95-bookworm AS build
WORKDIR /cairn
# Says what a build needs, and installs it.
COPY scripts/setup scripts/setup
RUN scripts/setup
COPY . .
# The commit that `cairn --version` names: --build-arg CAIRN_COMMIT=$(git rev-parse --short=12 HEAD)
ARG CAIRN_COMMIT
# RocksDB takes most of the time. It is the same library as that of `make build`, and is kept between builds, as the rest is.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/cairn/target,sharing=locked \
    --mount=type=cache,target=/root/.cache/cairn,sharing=locked \
    lib=$(scripts/rocksdb) \
    && ROCKSDB_LIB_DIR=$lib ROCKSDB_STATIC=1 cargo build --profile dist --locked --bin cairn \
    && strip --strip-debug -o /usr/local/bin/cairn target/dist/cairn

FROM debian:bookworm-slim
# Backups, change feeds and subscriptions verify their peers with the system's CAs. `cairn migrate` runs pg_dump.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates postgresql-client && rm -rf /var/lib/apt/lists/*
RUN groupadd --gid 10001 cairn \
    && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /var/lib/cairn --shell /usr/sbin/nologin cairn \
    && install -d -o cairn -g cairn -m 0700 /var/lib/cairn /var/lib/cairn-ca /var/lib/cairn-certs /var/lib/cairn-external
COPY --from=build /usr/local/bin/cairn /usr/local/bin/cairn
# A folder below the volume: some volumes come with a lost+found, and a new node's folder has to be empty.
ENV CAIRN_DATA=/var/lib/cairn/node \
    CAIRN_SQL_ADDR=0.0.0.0:15432 \
    CAIRN_RPC_ADDR=0.0.0.0:15433 \
    CAIRN_HTTP_ADDR=0.0.0.0:15434
EXPOSE 15432 15433 15434
VOLUME /var/lib/cairn
USER 10001:10001
# The image has no curl, so bash requests /health/ready, which needs no TLS or login. `cairn status` would judge the whole cluster, not this node.
HEALTHCHECK --interval=5s --timeout=5s --start-period=60s --retries=3 CMD ["bash", "-c", \
    "exec 3<>/dev/tcp/127.0.0.1/15434 && printf 'GET /health/ready HTTP/1.0\\r\\n\\r\\n' >&3 && \
    read -r _ code _ <&3 && [ \"$code\" = 200 ]"]
ENTRYPOINT ["cairn"]
CMD ["start"]
