# Three nodes, one etcd member and Prometheus, published on loopback. See docs/operating/kubernetes.md.
name: orbitkv

x-node: &node
  image: orbitkv:local
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  depends_on: [etcd, node-1]
  env_file: [backup.env]
  # Redis Cluster clients are sent to this port, at the container's name.
  expose: ["7391"]
  ulimits: { nofile: 65536 }
  healthcheck:
    # Podman splits the command at spaces.
    test: [CMD, node, -e, "fetch('http://127.0.0.1:8080/readyz').then(reply=>process.exit(reply.ok?0:1))"]
    interval: 10s
    start_period: 1m

x-environment: &environment
  ORBIT_REDIS_REQUIREPASS: ${PASSWORD:?set PASSWORD for clients and the console}
  ORBIT_REDIS_PREVIOUS_REQUIREPASS: ${PREVIOUS_PASSWORD:-}
  ORBIT_CLUSTER_SECRET: ${CLUSTER_SECRET:?set CLUSTER_SECRET to at least 16 characters}
  ORBIT_CLUSTER_COORDINATOR: http://etcd:2379
  ORBIT_CLUSTER_COORDINATOR_USER: root
  ORBIT_CLUSTER_COORDINATOR_PASSWORD: &etcd-password ${ETCD_PASSWORD:?set ETCD_PASSWORD for the coordinator}
  ORBIT_CLUSTER_SIZE: "3"
  ORBIT_CLUSTER_HOST: 0.0.0.0
  ORBIT_CLUSTER_PEERS: node-1:7390,node-2:7390,node-3:7390
  # /backups, which the nodes share, the URL of a bucket, or `off`.
  ORBIT_BACKUP_TARGET: ${BACKUP_TARGET:-}

services:
  node-1:
    <<: *node
    # Only here, since services that build one tag at the same time collide.
    build: { context: ../.., dockerfile: deploy/Dockerfile }
    depends_on: [etcd]
    environment: { <<: *environment, ORBIT_NODE_ID: node-1, ORBIT_CLUSTER_ADVERTISE: node-1 }
    ports: ["127.0.0.1:7379:7379", "127.0.0.1:8080:8080"]
    volumes: ["node-1:/data", "${BACKUP_VOLUME:-backups}:/backups"]
  node-2:
    <<: *node
    environment: { <<: *environment, ORBIT_NODE_ID: node-2, ORBIT_CLUSTER_ADVERTISE: node-2 }
    ports: ["127.0.0.1:7380:7379", "127.0.0.1:8081:8080"]
    volumes: ["node-2:/data", "${BACKUP_VOLUME:-backups}:/backups"]
  node-3:
    <<: *node
    environment: { <<: *environment, ORBIT_NODE_ID: node-3, ORBIT_CLUSTER_ADVERTISE: node-3 }
    ports: ["127.0.0.1:7381:7379", "127.0.0.1:8082:8080"]
    volumes: ["node-3:/data", "${BACKUP_VOLUME:-backups}:/backups"]

  etcd:
    image: quay.io/coreos/etcd:v3.5.21
    init: true
    restart: unless-stopped
    entrypoint:
      - etcd
      - --data-dir=/data/member
      - --listen-client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://etcd:2379
      # The peer port takes no password, and a single member has no peers.
      - --listen-peer-urls=http://127.0.0.1:2380
      - --initial-advertise-peer-urls=http://etcd:2380
      - --initial-cluster=default=http://etcd:2380
      - --auto-compaction-retention=1h
    volumes: ["etcd:/data"]

  # Turns on etcd's authentication, and ends. It follows the nodes, because those that lack the password lose their coordinator.
  secure-etcd:
    image: orbitkv:local
    pull_policy: never
    restart: on-failure
    depends_on: [node-1, node-2, node-3]
    entrypoint: [node, /etc/orbit/secure-etcd.mjs]
    environment: { ETCD_URLS: "http://etcd:2379", ORBIT_CLUSTER_COORDINATOR_PASSWORD: *etcd-password }
    volumes: ["../helm/orbitkv/files/secure-etcd.mjs:/etc/orbit/secure-etcd.mjs:ro"]

  prometheus:
    image: prom/prometheus:v3.5.0
    init: true
    restart: unless-stopped
    entrypoint:
      - prometheus
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --web.listen-address=0.0.0.0:9090
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../helm/orbitkv/files/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus

volumes: { node-1: {}, node-2: {}, node-3: {}, backups: {}, etcd: {}, prometheus: {} }
