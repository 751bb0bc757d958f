# Two islands of lockd with mutual TLS on MinIO, with traces, metrics, a board and PostgreSQL. For
# one developer's machine: the passwords are public, so every port is published on 127.0.0.1 only.
name: lockd-dev

x-init: &init
  build: ..
  # Root, to hand the bundles to the server's user and their copies to the owner of this folder.
  user: "0:0"
  entrypoint: ["tini", "--", "sh", "/devenv/init.sh"]

x-server: &server
  build: ..
  command: ["serve"]
  # A server exits when its store has failed and only a restart helps.
  restart: on-failure
  # Longer than the server's own limit for draining.
  stop_grace_period: 15s
  healthcheck:
    test:
      - CMD
      - node
      - -e
      - fetch("http://127.0.0.1:9464/readyz").then((answer) => process.exit(Number(!answer.ok)))
    interval: 5s
    start_period: 30s

x-settings: &settings
  LOCKD_CONFIG_DIR: /config
  LOCKD_LISTEN: 0.0.0.0:9341
  LOCKD_METRICS_LISTEN: 0.0.0.0:9464
  LOCKD_ENABLE_PROFILING_METRICS: "true"
  LOCKD_OTLP_ENDPOINT: http://otel-collector:4318
  LOCKD_TC_ALLOW_DEFAULT_CA: "true"
  LOCKD_TC_REQUIRE_SPIFFE: "true"
  LOCKD_S3_ACCESS_KEY_ID: &minio-user lockddev
  LOCKD_S3_SECRET_ACCESS_KEY: &minio-password lockddevpass

services:
  lockd-init:
    <<: *init
    environment:
      LOCKD_CONFIG_DIR: /config
      DEVENV_HOST: lockd
      DEVENV_SERVER: https://127.0.0.1:9341
      DEVENV_OUT: /devenv/out
      DEVENV_USER: "1000:1000"
    volumes: ["config:/config", ".:/devenv"]

  lockd:
    <<: *server
    environment:
      <<: *settings
      LOCKD_STORE: s3://minio:9000/lockd-data?insecure=1&path-style=1
      LOCKD_SELF: https://lockd:9341
      LOCKD_ISLAND_NAME: a
    volumes: ["config:/config"]
    ports: ["127.0.0.1:9341:9341", "127.0.0.1:9464:9464"]
    depends_on:
      # Which also makes this island trust the other.
      lockd-b-init: { condition: service_completed_successfully }
      minio-init: { condition: service_completed_successfully }

  minio:
    # MinIO's own images can no longer be pulled. Silo is a maintained fork, with mc in its image.
    image: &minio-image ${MINIO_IMAGE:-docker.io/pgsty/silo:RELEASE.2026-09-16T00-00-00Z}
    command: ["server", "/data", "--address", ":9000", "--console-address", ":9001"]
    environment:
      MINIO_ROOT_USER: *minio-user
      MINIO_ROOT_PASSWORD: *minio-password
      MINIO_UPDATE: "off"
      MC_HOST_here: http://127.0.0.1:9000
    volumes: ["minio:/data"]
    ports: ["127.0.0.1:9000:9000", "127.0.0.1:9001:9001"]
    healthcheck:
      test: ["CMD", "mc", "ready", "here"]
      interval: 2s
      retries: 30

  minio-init:
    image: *minio-image
    entrypoint: ["mc", "mb", "--ignore-existing", "store/lockd-data", "store/lockd-data-b"]
    command: []
    environment:
      MC_HOST_store: http://lockddev:lockddevpass@minio:9000
    depends_on:
      minio: { condition: service_healthy }

  # For programs whose transactions include SQL. The lockd server never connects to it.
  postgres:
    image: docker.io/library/postgres:15
    # Only a further database needs this setting; the deciding one works with the defaults.
    command: ["postgres", "-c", "max_prepared_transactions=100"]
    environment:
      POSTGRES_USER: lockddev
      POSTGRES_PASSWORD: lockddevpass
      POSTGRES_DB: shop
    volumes: ["postgres:/var/lib/postgresql/data"]
    ports: ["127.0.0.1:5433:5432"]
    healthcheck:
      test: ["CMD", "pg_isready", "--host", "127.0.0.1", "--username", "lockddev", "--dbname", "shop"]
      interval: 2s
      retries: 30

  otel-collector:
    image: docker.io/otel/opentelemetry-collector:0.165.0
    command: ["--config", "/etc/otel-collector.yaml"]
    volumes: ["./otel-collector.yaml:/etc/otel-collector.yaml:ro"]
    ports: ["127.0.0.1:4317:4317", "127.0.0.1:4318:4318", "127.0.0.1:13133:13133"]
    depends_on: [jaeger]

  jaeger:
    image: docker.io/jaegertracing/jaeger:2.23.0
    environment:
      JAEGER_LISTEN_HOST: 0.0.0.0
    ports: ["127.0.0.1:16686:16686"]

  prometheus:
    image: docker.io/prom/prometheus:v3.16.0
    volumes: ["./prometheus:/etc/prometheus:ro"]
    ports: ["127.0.0.1:9090:9090"]

  grafana:
    image: docker.io/grafana/grafana:13.3.1
    environment:
      GF_SECURITY_ADMIN_USER: admin
      GF_SECURITY_ADMIN_PASSWORD: admin
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    volumes:
      - ./grafana/datasource.yml:/etc/grafana/provisioning/datasources/datasource.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/dashboards.yml:ro
      - ./grafana/lockd-overview.json:/etc/grafana/provisioning/dashboards/lockd-overview.json:ro
    ports: ["127.0.0.1:3000:3000"]
    depends_on: [prometheus]

  lockd-b-init:
    <<: *init
    environment:
      LOCKD_CONFIG_DIR: /config
      DEVENV_HOST: lockd-b
      DEVENV_SERVER: https://127.0.0.1:9342
      DEVENV_OUT: /devenv/out/island-b
      DEVENV_USER: "1000:1000"
      DEVENV_PEER_CONFIG: /peer
    volumes: ["config-b:/config", "config:/peer", ".:/devenv"]
    # Which makes the other CA, and the folder above this one's.
    depends_on:
      lockd-init: { condition: service_completed_successfully }

  lockd-b:
    <<: *server
    environment:
      <<: *settings
      LOCKD_STORE: s3://minio:9000/lockd-data-b?insecure=1&path-style=1
      LOCKD_SELF: https://lockd-b:9341
      LOCKD_ISLAND_NAME: b
      LOCKD_JOIN: https://lockd-b:9341,https://lockd:9341
      LOCKD_TC_ONLY_JOIN: "true"
    volumes: ["config-b:/config"]
    ports: ["127.0.0.1:9342:9341", "127.0.0.1:9465:9464"]
    depends_on:
      lockd: { condition: service_healthy }

# They go together: the buckets are encrypted with the keys in the config volumes.
volumes:
  config:
  config-b:
  minio:
  postgres:
