# The image of dlog: its programs on Debian, run as an unprivileged user. From the repository's root:
#
#   make build && docker build -f deploy/Dockerfile --target runtime -t dlog .
#       copies a binary that is already built, and downloads only the base image. `make test-all` does this.
#       For tiered storage over HTTPS, add --build-arg PACKAGES=ca-certificates.
#   docker build -f deploy/Dockerfile --build-arg BINARY=none -t dlog .
#       compiles an optimised binary (`make dist`) inside the image, which needs network access. A release's
#       image is faster: it copies the binary of `make dist-pgo`, with --build-arg BINARY=target/dist/dlog.
#
# BuildKit is not required. Without it, Docker runs all earlier stages too, and BINARY=none lets `runtime` pass.

FROM debian:bookworm-slim AS base
# A fixed id, so that volumes keep their owner. A new volume inherits the owner and mode of the directory.
# Group 0 may write there: OpenShift runs an arbitrary user in that group, and a tmpfs belongs to it.
RUN groupadd --system --gid 7411 dlog \
    && useradd --system --uid 7411 --gid dlog --groups root --home-dir /var/lib/dlog --no-create-home \
        --shell /usr/sbin/nologin dlog \
    && install -d -m 0770 -o dlog -g root /var/lib/dlog /var/lib/dlog-journal /etc/dlog /etc/dlog-sql
ENV DLOG_DATA_DIR=/var/lib/dlog
# A published port doesn't reach the container's loopback.
ENV DLOG_DEV_LISTEN=0.0.0.0:9092
VOLUME /var/lib/dlog
EXPOSE 7411 7412 7413 9092
STOPSIGNAL SIGTERM
# Checks only that this node responds. That needs no login, and doesn't fail because of other nodes.
HEALTHCHECK --interval=10s --timeout=8s --start-period=60s --retries=3 \
    CMD bash -c 'ops=${DLOG_OPS_LISTEN:-127.0.0.1:7413}; ops=${ops#*://}; host=${ops%:*}; host=${host:-127.0.0.1}; \
        exec 3<>"/dev/tcp/${host//[][]/}/${ops##*:}" \
        && printf "GET /livez HTTP/1.0\r\n\r\n" >&3 && head -n 1 <&3 | grep -q " 200"'
ENTRYPOINT ["dlog"]
CMD ["serve"]

# ---- A prebuilt binary ----
FROM base AS runtime
# Relative to the build context.
ARG BINARY=target/debug/dlog
ARG PACKAGES=
RUN [ -z "${PACKAGES}" ] \
    || { apt-get update && apt-get install -y --no-install-recommends ${PACKAGES} && rm -rf /var/lib/apt/lists/*; }
# The licences of the libraries must go with every copy. Only an image of the development build, which
# stays on its machine, may lack them.
COPY LICENSE target/THIRD-PARTY.g[z] /usr/share/doc/dlog/
RUN [ -s /usr/share/doc/dlog/THIRD-PARTY.gz ] || [ "${BINARY}" = target/debug/dlog ] || [ "${BINARY}" = none ] \
    || { echo 'target/THIRD-PARTY.gz is missing: run `make notices`' >&2; exit 1; }
# The pattern takes dlog-sql along if it is built (`make sql`). LICENSE is here because one source must exist.
COPY LICENSE ${BINARY}* /usr/local/bin/
# A binary from a system with a newer glibc would give an image that doesn't start.
RUN rm /usr/local/bin/LICENSE; [ "${BINARY}" = none ] || dlog --version \
    || { echo "${BINARY} is missing or does not run on Debian 12. Build it there, or inside the image:" \
        'docker build -f deploy/Dockerfile --build-arg BINARY=none -t dlog .' >&2; exit 1; }
# With a group here, the process would lose its other group.
USER 7411

# ---- A binary compiled from source ----
FROM rust:1-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends libclang-dev && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
RUN make dist sql-dist

FROM base
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /src/target/dist/dlog /src/target/dist/dlog-sql /usr/local/bin/
COPY --from=build /src/LICENSE /src/target/THIRD-PARTY.gz /usr/share/doc/dlog/
RUN dlog --version
USER 7411
