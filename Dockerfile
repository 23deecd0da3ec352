# The service as an image:
#
#     docker build --build-arg GIT_COMMIT=$(git rev-parse HEAD) --tag order-service .
#
# Podman needs `--format docker`, or it drops the health check.

FROM docker.io/library/rust:1.100-slim-bookworm AS build
RUN apt-get update \
    && apt-get install --yes --no-install-recommends libssl-dev pkg-config \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /build
COPY . .
# Shown in the start-up log and in the metric orders_build_info.
ARG GIT_COMMIT
# The caches keep downloaded and compiled dependencies between builds.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/build/target \
    cargo build --profile dist --locked --bin order-service \
    && cp target/dist/order-service /usr/local/bin/

FROM docker.io/library/debian:bookworm-slim AS runtime
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates libssl3 \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 10001 --user-group --home-dir /data --shell /usr/sbin/nologin order-service \
    && install --directory --owner=10001 --group=10001 /data
COPY --from=build /usr/local/bin/order-service /usr/local/bin/
# With the third-party licences, if `make notices` has written them.
COPY LICENSE* /usr/share/doc/order-service/
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
WORKDIR /data
# The empty DATABASE_URL disables the default, a SQLite file that would vanish with the container.
# Set it, or DATABASE_URL_FILE.
ENV DATABASE_URL="" \
    ORDERS_BIND=0.0.0.0:8080 \
    ORDERS_METRICS_BIND=0.0.0.0:9464
EXPOSE 8080 9464
# Both `serve` and `relay` answer on the metrics port. The image has no curl.
HEALTHCHECK --interval=10s --start-period=60s \
    CMD bash -c 'exec 3<>/dev/tcp/127.0.0.1/9464; printf "GET /readyz HTTP/1.0\r\n\r\n" >&3; read -r _ status _ <&3; [ "$status" = 200 ]'
ENTRYPOINT ["order-service"]
CMD ["serve"]
