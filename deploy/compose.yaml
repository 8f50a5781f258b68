# Ringward on one machine, as it would be on many: three nodes in two zones over PostgreSQL and Redis behind a balancer,
# observed by Prometheus, Grafana and an OpenTelemetry collector. How it is used: deploy/README.md.
#
#   cp deploy/env.example deploy/.env      # and give it secrets of your own
#   docker compose -f deploy/compose.yaml up --build --wait
#
# All ports are on loopback: 3478 (gRPC), 3476 (REST), 3000 (Grafana), 9090 (Prometheus) and 8404 (balancer).
# PUBLIC_ADDRESS opens the first two to other machines.
name: ringward

x-hardened: &hardened
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *hardened
  image: ringward:${RINGWARD_TAG:-local}
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  command: [serve]
  stop_grace_period: 30s # more than drain_delay and the ten seconds that calls in progress get
  tmpfs: [/tmp]
  volumes: [/data] # nothing is kept there: the data is in PostgreSQL
  networks: [inside]
  depends_on:
    postgres: {condition: service_healthy}
    redis: {condition: service_healthy}
  healthcheck:
    test: [CMD, ringward, health, --address=] # this node, whatever RINGWARD_ADDRESS says
    interval: 5s
    timeout: 5s
    retries: 3
    start_period: 60s

x-settings: &settings
  RINGWARD_DATABASE_ENGINE: postgres
  RINGWARD_DATABASE_URI: postgres://ringward:${POSTGRES_PASSWORD:?see deploy/env.example}@postgres:5432/ringward
  RINGWARD_SERVER_DRAIN_DELAY: 5s # as long as the balancer takes to see that a node goes
  RINGWARD_RATE_LIMIT_REDIS: redis://:${REDIS_PASSWORD:?see deploy/env.example}@redis:6379/1
  RINGWARD_DISTRIBUTED_ENABLED: "true"
  RINGWARD_DISTRIBUTED_ADDRESS: redis://:${REDIS_PASSWORD:?see deploy/env.example}@redis:6379/0
  RINGWARD_DISTRIBUTED_CLUSTER_KEY: ${CLUSTER_KEY:?see deploy/env.example}
  RINGWARD_AUTHN_ENABLED: "true"
  RINGWARD_AUTHN_METHOD: preshared
  RINGWARD_AUTHN_PRESHARED_KEYS: ${PRESHARED_KEYS:?see deploy/env.example}
  RINGWARD_DATABASE_GARBAGE_COLLECTION_ENABLED: "true"
  RINGWARD_DATABASE_GARBAGE_COLLECTION_INTERVAL: 10m
  RINGWARD_DATABASE_GARBAGE_COLLECTION_TIMEOUT: 5m
  RINGWARD_DATABASE_GARBAGE_COLLECTION_WINDOW: 24h
  RINGWARD_SERVICE_WATCH_ENABLED: "true"
  RINGWARD_METRICS_ENABLED: "true"
  RINGWARD_LOG_OUTPUT: json
  RINGWARD_TRACER_ENABLED: "true"
  RINGWARD_TRACER_EXPORTER: otlp
  RINGWARD_TRACER_ENDPOINT: collector:4317
  RINGWARD_TRACER_PROTOCOL: grpc
  RINGWARD_TRACER_INSECURE: "true"
  RINGWARD_TRACER_SAMPLE_RATIO: "0.01"

services:
  node-1:
    <<: *node
    environment:
      <<: *settings
      RINGWARD_DISTRIBUTED_ADVERTISE: node-1:5000
      RINGWARD_DISTRIBUTED_ZONE: east

  node-2:
    <<: *node
    environment:
      <<: *settings
      RINGWARD_DISTRIBUTED_ADVERTISE: node-2:5000
      RINGWARD_DISTRIBUTED_ZONE: east

  node-3:
    <<: *node
    environment:
      <<: *settings
      RINGWARD_DISTRIBUTED_ADVERTISE: node-3:5000
      RINGWARD_DISTRIBUTED_ZONE: west

  balancer:
    <<: *hardened
    image: haproxy:3.2-alpine # later releases can fail a write after a crash; see "Without TLS" in README.md
    user: haproxy
    environment:
      STATISTICS_HOST: 0.0.0.0 # within the container; the port is published on loopback only
    command: [haproxy, -W, -db, -f, /usr/local/etc/haproxy/haproxy.cfg]
    stop_signal: SIGUSR1 # finish what is under way
    volumes: ["./haproxy/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    networks: [inside, outside]
    ports:
      - "${PUBLIC_ADDRESS:-127.0.0.1}:3478:3478"
      - "${PUBLIC_ADDRESS:-127.0.0.1}:3476:3476"
      - "127.0.0.1:8404:8404"
    depends_on:
      node-1: {condition: service_healthy}
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8404/alive"]
      interval: 5s
      timeout: 3s
      retries: 3

  postgres:
    <<: *hardened
    image: postgres:17
    user: postgres
    shm_size: 256mb
    command: [postgres, -c, max_connections=200, -c, "shared_buffers=256MB"]
    environment:
      POSTGRES_USER: ringward
      POSTGRES_DB: ringward
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?see deploy/env.example}
      POSTGRES_INITDB_ARGS: --encoding=UTF8 --locale=C
    tmpfs: [/tmp, "/var/run/postgresql:uid=999,gid=999"]
    volumes: ["postgres:/var/lib/postgresql/data"]
    networks: [inside]
    stop_grace_period: 1m
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1, --username=ringward, --dbname=ringward]
      interval: 5s
      timeout: 5s
      retries: 12

  redis: # who is in the cluster, and the rate limit that the nodes keep together; nothing that must last
    <<: *hardened
    image: redis:8
    user: redis
    command: [sh, -c, 'exec redis-server --save "" --appendonly no --requirepass "$$REDIS_PASSWORD"']
    environment:
      REDIS_PASSWORD: ${REDIS_PASSWORD:?see deploy/env.example}
    tmpfs: [/tmp, /data]
    networks: [inside]
    healthcheck:
      test: [CMD, sh, -c, 'REDISCLI_AUTH="$$REDIS_PASSWORD" redis-cli ping | grep -q PONG']
      interval: 5s
      timeout: 3s
      retries: 12

  prometheus:
    <<: *hardened
    image: prom/prometheus:v3.7.1
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=15d
      - --enable-feature=exemplar-storage
    volumes:
      - ./observability/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../helm/ringward/files/alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - prometheus:/prometheus
    networks: [inside, outside]
    ports: ["127.0.0.1:9090:9090"]
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:9090/-/ready"]
      interval: 10s
      timeout: 5s
      retries: 6

  grafana:
    <<: *hardened
    image: grafana/grafana:12.2.0
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:?see deploy/env.example}
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_USERS_ALLOW_SIGN_UP: "false"
    tmpfs: [/tmp]
    volumes:
      - ./observability/grafana/datasources:/etc/grafana/provisioning/datasources:ro
      - ./observability/grafana/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ../helm/ringward/files/dashboards:/var/lib/ringward-dashboards:ro
      - grafana:/var/lib/grafana
    networks: [inside, outside]
    ports: ["127.0.0.1:3000:3000"]
    depends_on: [prometheus]
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:3000/api/health"]
      interval: 10s
      timeout: 5s
      retries: 12

  collector: # has no shell, so nothing to check its health with from within
    <<: *hardened
    image: otel/opentelemetry-collector:0.138.0
    command: [--config=/etc/otelcol/config.yaml]
    volumes: ["./observability/collector.yaml:/etc/otelcol/config.yaml:ro"]
    networks: [inside]

networks:
  inside:
    internal: true
  outside:

volumes:
  postgres:
  prometheus:
  grafana:
