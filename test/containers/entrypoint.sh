#!/usr/bin/env bash
# Starts a server as the official PostgreSQL image does, as far as qlog's images rely on that. An empty PGDATA gets a cluster with
# POSTGRES_PASSWORD, the database POSTGRES_DB, and there the SQL files of /docker-entrypoint-initdb.d.
set -eu

docker_process_sql() {
  psql -X -v ON_ERROR_STOP=1 --dbname "${POSTGRES_DB:-postgres}" "$@"
}

docker_process_init_files() {
  for script; do
    [ ! -e "$script" ] || docker_process_sql -f "$script"
  done
}

if [ "$(id -u)" -eq 0 ]; then
  install -d -o postgres -g postgres -m 700 "$PGDATA"
  install -d -o postgres -g postgres /var/run/postgresql
  exec setpriv --reuid=postgres --regid=postgres --init-groups "$0" "$@"
fi

if [ ! -e "$PGDATA/PG_VERSION" ]; then
  database=${POSTGRES_DB:-postgres}
  initdb --no-sync --pwfile=<(echo "$POSTGRES_PASSWORD")
  echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
  echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"

  pg_ctl start --options="${*:2} -c listen_addresses="
  [ "$database" = postgres ] || createdb "$database"
  docker_process_init_files /docker-entrypoint-initdb.d/*
  pg_ctl stop
fi
exec "$@"
