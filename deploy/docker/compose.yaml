# Three nodes with TLS that form one cluster, all started with the same command. README.md beside this file says how to use it.
name: cairn

x-image: &image
  image: cairn
  pull_policy: never # the service `certs` builds it
  environment:
    CAIRN_CERTS_DIR: /var/lib/cairn-certs
    CAIRN_EXTERNAL_DIR: /var/lib/cairn-external

x-node: &node
  <<: *image
  command: [start, --join, "cairn1:15433,cairn2:15433,cairn3:15433", --expect, "3"]
  depends_on:
    certs: { condition: service_completed_successfully }
  mem_limit: 2g # the node sizes its budgets by it
  restart: unless-stopped
  stop_grace_period: 40s # a node exits within 30 s

services:
  # Creates the CA and the certificates at the first start, and keeps them afterwards. The nodes get a copy without the CA's key.
  certs:
    <<: *image
    build: { context: ../.., dockerfile: deploy/docker/Dockerfile }
    entrypoint: [bash, -ec]
    command:
      - |
        cairn cert init --certs-dir /var/lib/cairn-ca --host cairn1,cairn2,cairn3
        find /var/lib/cairn-ca -maxdepth 1 -type f ! -name 'ca.key*' -exec cp -p -t /var/lib/cairn-certs {} +
    volumes: ["certs:/var/lib/cairn-ca", "node-certs:/var/lib/cairn-certs"]
  # A node advertises its host name, which must be the one in --join.
  cairn1:
    <<: *node
    hostname: cairn1
    volumes: ["data1:/var/lib/cairn", "node-certs:/var/lib/cairn-certs:ro", "external:/var/lib/cairn-external"]
    ports: ["127.0.0.1:15432:15432", "127.0.0.1:15434:15434"]
  cairn2:
    <<: *node
    hostname: cairn2
    volumes: ["data2:/var/lib/cairn", "node-certs:/var/lib/cairn-certs:ro", "external:/var/lib/cairn-external"]
    ports: ["127.0.0.1:15442:15432", "127.0.0.1:15444:15434"]
  cairn3:
    <<: *node
    hostname: cairn3
    volumes: ["data3:/var/lib/cairn", "node-certs:/var/lib/cairn-certs:ro", "external:/var/lib/cairn-external"]
    ports: ["127.0.0.1:15452:15432", "127.0.0.1:15454:15434"]

volumes:
  certs:
  node-certs:
  external:
  data1:
  data2:
  data3:
