#!/bin/sh
# Starts nodes with Citus and qlog on this machine, without passwords, one for each port. See doc/operations/several-servers.md.
#
# Run it in an empty directory, not as root, and with PostgreSQL's initdb and pg_ctl on the PATH.
# With the arguments 9700 9701 9702, it makes the coordinator and the two workers that citus_worker_queues.sql expects.
set -e
export PGHOST=127.0.0.1 PGUSER=postgres

for port in "$@"; do
  initdb -U postgres -A trust -E UTF8 -D "node$port"
  cat >>"node$port/postgresql.conf" <<CONF
shared_preload_libraries = 'citus, qlog'  # Citus must be the first.
qlog.auto_create = off        # A push on the wrong node fails.
wal_level = logical           # Shards can move while they are written.
max_worker_processes = 32
citus.enable_statistics_collection = off
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
port = $port
CONF
  pg_ctl -D "node$port" -l "node$port.log" start
  psql -p "$port" -d postgres -c 'CREATE DATABASE shop' -c 'ALTER DATABASE shop SET search_path = public, qlog'
  psql -p "$port" -d shop -c 'CREATE EXTENSION citus'
done
