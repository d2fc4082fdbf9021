# The image of dlog: one binary on Debian, as an ordinary user. From the repository's root:
#
#   make build && docker build -f deploy/Dockerfile --target runtime -t dlog .
#       takes the binary that was built before. Fetches nothing but the base image; this is what `make test` tries.
#   docker build -f deploy/Dockerfile -t dlog .
#       compiles inside, the way that ships (`make dist`). Needs the network and a quarter of an hour; UNTESTED.
#
# Nothing here needs BuildKit.

# ---- A binary from outside ------------------------------------------------------------------------------------------
FROM debian:bookworm-slim AS runtime
# Relative to the build's context. It must be made for this Debian or an older one: glibc is not in the binary.
ARG BINARY=target/debug/dlog
# A fixed number, so that volumes keep their owner. The folder's owner is what a new volume takes over.
RUN groupadd --system --gid 7411 dlog \
    && useradd --system --uid 7411 --gid dlog --home-dir /var/lib/dlog --no-create-home --shell /usr/sbin/nologin dlog \
    && install -d -m 0700 -o dlog -g dlog /var/lib/dlog /etc/dlog
COPY ${BINARY} /usr/local/bin/dlog
USER 7411:7411
ENV DLOG_DATA_DIR=/var/lib/dlog
VOLUME /var/lib/dlog
EXPOSE 7411 7412 7413
STOPSIGNAL SIGTERM
# Whether this node answers. It needs no login, and what is wrong elsewhere in the cluster doesn't make this container ill.
HEALTHCHECK --interval=10s --timeout=8s --start-period=60s --retries=3 \
    CMD bash -c 'ops=${DLOG_OPS_LISTEN:-127.0.0.1:7413}; host=${ops%:*}; exec 3<>"/dev/tcp/${host//[][]/}/${ops##*:}" \
        && printf "GET /livez HTTP/1.0\r\n\r\n" >&3 && head -n 1 <&3 | grep -q " 200"'
ENTRYPOINT ["dlog"]
CMD ["serve"]

# ---- A binary from source (untested: it needs the network) -----------------------------------------------------------
FROM rust:1-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends libclang-dev && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
RUN make dist

# The same as `runtime`, but for where the binary comes from: a stage can't take its file from two places.
FROM debian:bookworm-slim
RUN groupadd --system --gid 7411 dlog \
    && useradd --system --uid 7411 --gid dlog --home-dir /var/lib/dlog --no-create-home --shell /usr/sbin/nologin dlog \
    && install -d -m 0700 -o dlog -g dlog /var/lib/dlog /etc/dlog
COPY --from=build /src/target/dist/dlog /usr/local/bin/dlog
USER 7411:7411
ENV DLOG_DATA_DIR=/var/lib/dlog
VOLUME /var/lib/dlog
EXPOSE 7411 7412 7413
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=8s --start-period=60s --retries=3 \
    CMD bash -c 'ops=${DLOG_OPS_LISTEN:-127.0.0.1:7413}; host=${ops%:*}; exec 3<>"/dev/tcp/${host//[][]/}/${ops##*:}" \
        && printf "GET /livez HTTP/1.0\r\n\r\n" >&3 && head -n 1 <&3 | grep -q " 200"'
ENTRYPOINT ["dlog"]
CMD ["serve"]
