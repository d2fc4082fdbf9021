# Three nodes on one machine, each with its own volume:
#
#   make build && docker compose -f deploy/docker-compose.yml up --build --detach
#
# It works with Compose v2 and docker-compose 1.29. Use it for development only, because the nodes
# share one machine and one disk. deploy/README.md describes it and its variables.
#
# Clients connect to the addresses that the nodes advertise, and n1 doesn't resolve on the host. So
# each node has two listeners: one for the Compose network, and one behind the published port (7414
# inside the container).
#
# Authentication is on. The service `certs` creates a CA, the node certificates and an
# administrator's login. All nodes mount one volume with all of these except the CA's key. That is
# acceptable only on one machine; elsewhere, give each node only its own directory.

x-node: &node
  image: ${DLOG_COMPOSE_IMAGE:-dlog}
  build:
    context: ..
    dockerfile: deploy/Dockerfile
    target: runtime
  # No limit, because it would count restarts over the container's whole life. Compose can't
  # distinguish exit codes, so it also retries after 2 (settings) and 12 (data directory). That does
  # no harm, and the delay doubles up to a minute.
  restart: on-failure
  # On SIGTERM the node transfers its leaderships and completes the requests in flight.
  stop_grace_period: 30s
  depends_on:
    certs:
      condition: service_completed_successfully
  # A core dump would contain records, the node's key and tokens.
  ulimits:
    core: 0
  read_only: true
  tmpfs:
    - /tmp
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  logging:
    driver: json-file
    options:
      max-size: 10m
      max-file: "3"

x-environment: &environment
  # All nodes, so that `docker compose exec n1 dlog …` works while one is down.
  DLOG_SERVER: n1:${DLOG_COMPOSE_PORTS:-74}11,n2:${DLOG_COMPOSE_PORTS:-74}21,n3:${DLOG_COMPOSE_PORTS:-74}31
  DLOG_CLUSTER_NAME: compose
  DLOG_LOGIN: /etc/dlog/admin.login

# These three form the cluster.
x-founders: &founders
  <<: *environment
  DLOG_INITIAL_CLUSTER: n1=n1:7412,n2=n2:7412,n3=n3:7412

services:
  # Runs at each `up` and renews admin.login, which expires after a year.
  certs:
    <<: *node
    restart: "no"
    depends_on: []
    network_mode: none
    entrypoint: [bash, -ec]
    environment:
      HOST: ${DLOG_COMPOSE_HOST:-localhost}
      PORTS: ${DLOG_COMPOSE_PORTS:-74}
    command:
      - |
        cd /var/lib/dlog
        [ -e ca.key ] || dlog cert new . --initial-cluster n1=n1:$${PORTS}12,n2=n2:$${PORTS}22,n3=n3:$${PORTS}32
        for node in n1 n2 n3 n4; do
          [ -e $$node ] && dlog cert show $$node/tls.crt -o json | grep -qF "\"$$HOST\"" || dlog cert node . $$node --host $$node --host "$$HOST"
        done
        dlog cert admin . admin
        cp --update --parents admin.login n?/ca.crt n?/tls.* /etc/dlog
        dlog cert server . sql --host "$$HOST"
        cp sql/* /etc/dlog-sql
    volumes:
      - ca:/var/lib/dlog
      - certs:/etc/dlog
      - sql-certs:/etc/dlog-sql

  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *founders
      DLOG_NAME: n1
      DLOG_CERTS: /etc/dlog/n1
      DLOG_LISTEN: n1:${DLOG_COMPOSE_PORTS:-74}11,n1:7414
      DLOG_ADVERTISE: n1:${DLOG_COMPOSE_PORTS:-74}11,${DLOG_COMPOSE_HOST:-localhost}:${DLOG_COMPOSE_PORTS:-74}11
      DLOG_PEER_LISTEN: n1:7412
      DLOG_PEER_ADVERTISE: n1:7412
      DLOG_OPS_LISTEN: n1:7413
    ports:
      - "${DLOG_COMPOSE_BIND:-127.0.0.1}:${DLOG_COMPOSE_PORTS:-74}11:7414"
      - "${DLOG_COMPOSE_BIND:-127.0.0.1}:${DLOG_COMPOSE_PORTS:-74}13:7413"
    volumes:
      - n1:/var/lib/dlog
      - certs:/etc/dlog:ro

  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *founders
      DLOG_NAME: n2
      DLOG_CERTS: /etc/dlog/n2
      DLOG_LISTEN: n2:${DLOG_COMPOSE_PORTS:-74}21,n2:7414
      DLOG_ADVERTISE: n2:${DLOG_COMPOSE_PORTS:-74}21,${DLOG_COMPOSE_HOST:-localhost}:${DLOG_COMPOSE_PORTS:-74}21
      DLOG_PEER_LISTEN: n2:7412
      DLOG_PEER_ADVERTISE: n2:7412
      DLOG_OPS_LISTEN: n2:7413
    ports:
      - "${DLOG_COMPOSE_BIND:-127.0.0.1}:${DLOG_COMPOSE_PORTS:-74}21:7414"
      - "${DLOG_COMPOSE_BIND:-127.0.0.1}:${DLOG_COMPOSE_PORTS:-74}23:7413"
    volumes:
      - n2:/var/lib/dlog
      - certs:/etc/dlog:ro

  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *founders
      DLOG_NAME: n3
      DLOG_CERTS: /etc/dlog/n3
      DLOG_LISTEN: n3:${DLOG_COMPOSE_PORTS:-74}31,n3:7414
      DLOG_ADVERTISE: n3:${DLOG_COMPOSE_PORTS:-74}31,${DLOG_COMPOSE_HOST:-localhost}:${DLOG_COMPOSE_PORTS:-74}31
      DLOG_PEER_LISTEN: n3:7412
      DLOG_PEER_ADVERTISE: n3:7412
      DLOG_OPS_LISTEN: n3:7413
    ports:
      - "${DLOG_COMPOSE_BIND:-127.0.0.1}:${DLOG_COMPOSE_PORTS:-74}31:7414"
      - "${DLOG_COMPOSE_BIND:-127.0.0.1}:${DLOG_COMPOSE_PORTS:-74}33:7413"
    volumes:
      - n3:/var/lib/dlog
      - certs:/etc/dlog:ro

  # Joins the existing cluster at its first start, and is an ordinary member from then on.
  n4:
    <<: *node
    profiles:
      - grow
    hostname: n4
    environment:
      <<: *environment
      DLOG_JOIN: n1:7412,n2:7412,n3:7412
      DLOG_NAME: n4
      DLOG_CERTS: /etc/dlog/n4
      DLOG_LISTEN: n4:${DLOG_COMPOSE_PORTS:-74}41,n4:7414
      DLOG_ADVERTISE: n4:${DLOG_COMPOSE_PORTS:-74}41,${DLOG_COMPOSE_HOST:-localhost}:${DLOG_COMPOSE_PORTS:-74}41
      DLOG_PEER_LISTEN: n4:7412
      DLOG_PEER_ADVERTISE: n4:7412
      DLOG_OPS_LISTEN: n4:7413
    ports:
      - "${DLOG_COMPOSE_BIND:-127.0.0.1}:${DLOG_COMPOSE_PORTS:-74}41:7414"
      - "${DLOG_COMPOSE_BIND:-127.0.0.1}:${DLOG_COMPOSE_PORTS:-74}43:7413"
    volumes:
      - n4:/var/lib/dlog
      - certs:/etc/dlog:ro

  # PostgreSQL's protocol and Arrow Flight. It gets neither a node's key nor a login.
  sql:
    <<: *node
    profiles:
      - sql
    command: [sql, serve]
    environment:
      <<: *environment
      DLOG_LOGIN: ""
      DLOG_SQL_CERTS: /etc/dlog-sql
      DLOG_SQL_PG_LISTEN: 0.0.0.0:7414
      DLOG_SQL_FLIGHT_LISTEN: 0.0.0.0:7415
      DLOG_SQL_TEMP_DIR: /var/lib/dlog
    healthcheck:
      test: [CMD, bash, -c, "exec 3<>/dev/tcp/127.0.0.1/7414"]
    ports:
      - "${DLOG_COMPOSE_BIND:-127.0.0.1}:${DLOG_COMPOSE_PORTS:-74}14:7414"
      - "${DLOG_COMPOSE_BIND:-127.0.0.1}:${DLOG_COMPOSE_PORTS:-74}15:7415"
    volumes:
      - sql-certs:/etc/dlog-sql:ro

volumes:
  ca:
  sql-certs:
  certs:
  n1:
  n2:
  n3:
  n4:
