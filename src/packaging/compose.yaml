# A server for development, the console and an example worker. See doc/install.md#in-a-container.
#
#   docker compose -f src/packaging/compose.yaml up --build
name: qlog

x-build: &build
  context: ../..
  dockerfile: src/packaging/Containerfile

x-client: &client
  environment:
    PGHOST: server
    PGUSER: postgres
    PGPASSWORD: ${QLOG_PASSWORD:-change-me}
    PGDATABASE: shop
  depends_on:
    server:
      condition: service_healthy

services:
  server:
    build:
      <<: *build
      target: dev
      args:
        BASE: docker.io/library/postgres:18-trixie
    environment:
      POSTGRES_PASSWORD: ${QLOG_PASSWORD:-change-me}
      POSTGRES_DB: shop
    ports:
      - 127.0.0.1:${QLOG_PORT:-5432}:5432
    volumes:
      - data:/var/lib/postgresql
    stop_grace_period: 1m
    healthcheck:
      # Over TCP, because the server that sets up a new volume answers on the socket.
      test: [CMD, pg_isready, --host=127.0.0.1, --username=postgres]
      interval: 2s
      retries: 60

  console:
    <<: *client
    build:
      <<: *build
      target: console
    command: ['--public-url=http://127.0.0.1:5480/']
    ports:
      - 127.0.0.1:5480:5480

  worker:
    <<: *client
    build:
      <<: *build
      target: worker
    # Compose would kill the worker after 10 seconds. Its jobs get 20, and its clean-up 10.
    stop_grace_period: 40s

volumes:
  data:
