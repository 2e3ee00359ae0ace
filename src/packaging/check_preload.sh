#!/bin/sh
# Fails unless the server that the PG* variables name has preloaded qlog. Called by "make installcheck", whose tests would all fail.
#
#   check_preload.sh BINDIR
set -eu

# pg_settings has the settings of qlog only after the library has defined them. pg_regress connects to "postgres" too.
defined=$("$1/psql" -XAtq -d postgres -c "SELECT count(*) FROM pg_catalog.pg_settings WHERE name = 'qlog.state_memory'")

if [ "$defined" != 1 ]; then
  echo "No test was run: the server has not preloaded qlog." >&2
  echo "Add qlog to shared_preload_libraries, and restart the server." >&2
  exit 1
fi
