# Three nodes with TLS that form one cluster, all started with the same command. README.md beside this file says how to use it.
name: cairn

x-image: &image
  image: cairn
  pull_policy: never # the service `certs` builds it
  environment:
    CAIRN_CERTS_DIR: /var/lib/cairn-certs

x-node: &node
  <<: *image
  command: [start, --join, "cairn1:15433,cairn2:15433,cairn3:15433", --expect, "3"]
  depends_on:
    certs: { condition: service_completed_successfully }
  restart: unless-stopped
  stop_grace_period: 40s # a node exits within 30 s

services:
  # Creates the CA and the certificates at the first start, and keeps them afterwards.
  certs:
    <<: *image
    build: { context: ../.., dockerfile: deploy/docker/Dockerfile }
    command: [cert, init, --host, "cairn1,cairn2,cairn3"]
    volumes: ["certs:/var/lib/cairn-certs"]
  # A node advertises its host name, which must be the one in --join.
  cairn1:
    <<: *node
    hostname: cairn1
    volumes: ["data1:/var/lib/cairn", "certs:/var/lib/cairn-certs:ro"]
    ports: ["127.0.0.1:15432:15432"]
  cairn2:
    <<: *node
    hostname: cairn2
    volumes: ["data2:/var/lib/cairn", "certs:/var/lib/cairn-certs:ro"]
    ports: ["127.0.0.1:15442:15432"]
  cairn3:
    <<: *node
    hostname: cairn3
    volumes: ["data3:/var/lib/cairn", "certs:/var/lib/cairn-certs:ro"]
    ports: ["127.0.0.1:15452:15432"]

volumes:
  certs:
  data1:
  data2:
  data3:
