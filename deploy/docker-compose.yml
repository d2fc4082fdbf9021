# Three nodes on one machine, each with a volume of its own:
#
#   make build && docker compose -f deploy/docker-compose.yml up --build --detach
#
# For docker-compose 1.29 and for Compose v2. To try dlog and to develop against it: three nodes on one machine share its
# disk and its fate. A fourth node joins them where the profile `grow` is asked for (COMPOSE_PROFILES=grow). deploy/README.md goes
# through it.
#
# Clients connect to the addresses that they are told, and n1 means nothing on the host. So each node has two listeners: one for the
# network of the containers, and one behind the published port (7414 inside). Each tells its clients addresses that they can reach.
#
# The cluster is closed: the service `certs` makes a CA, the nodes' certificates and an admin's login. All nodes read one volume with
# all of them but the CA's key. That is right only on one machine; elsewhere each node gets its own folder alone.
#
#   variable              default    what
#   DLOG_COMPOSE_IMAGE    dlog       the image's name; without --build it must be there
#   DLOG_COMPOSE_HOST     localhost  the host under which clients outside the containers are told to reach the nodes
#   DLOG_COMPOSE_BIND     127.0.0.1  where the ports are published: other machines are kept out
#   DLOG_COMPOSE_PORTS    74         how each published port begins: 74 gives 7411, 174 gives 17411

x-node: &node
  image: ${DLOG_COMPOSE_IMAGE:-dlog}
  build:
    context: ..
    dockerfile: deploy/Dockerfile
    target: runtime
  # A node that crashed comes back, each time: a number here would count the restarts of the container's whole life. Compose can't
  # tell exit codes apart, so one that refuses its data directory (exit 12) or its settings (2) is tried again too, harmlessly and
  # ever more seldom: the engine doubles the pause each time, up to a minute.
  restart: on-failure
  # SIGTERM hands leadership over and finishes what is in flight.
  stop_grace_period: 30s
  depends_on:
    certs:
      condition: service_completed_successfully
  # A core dump would have records, the node's key and tokens.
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
  # What `docker compose exec n1 dlog …` asks, whichever node is down.
  DLOG_SERVER: n1:${DLOG_COMPOSE_PORTS:-74}11,n2:${DLOG_COMPOSE_PORTS:-74}21,n3:${DLOG_COMPOSE_PORTS:-74}31
  DLOG_CLUSTER_NAME: compose
  DLOG_LOGIN: /etc/dlog/admin.login

# These three form the cluster.
x-founders: &founders
  <<: *environment
  DLOG_INITIAL_CLUSTER: n1=n1:7412,n2=n2:7412,n3=n3:7412

services:
  # Runs at each `up`, and renews admin.login, which ends after a year.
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
    volumes:
      - ca:/var/lib/dlog
      - certs:/etc/dlog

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

  # Not among the founders: it asks them to be let in, once. Started again, it goes on as a member.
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

volumes:
  ca:
  certs:
  n1:
  n2:
  n3:
  n4:
