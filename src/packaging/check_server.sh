#!/bin/sh
# Fails if the server is older than the headers. Called by "make install".
#
#   check_server.sh BINDIR INCLUDEDIR
#
# A minor release can add symbols to the headers' macros. An older server then cannot load qlog, and does not start at all.
set -eu

# The server may be installed later, or elsewhere.
[ -x "$1/postgres" ] || exit 0

# A release candidate counts as the release.
number() { sed -n 's/^[^0-9]*\([0-9]*\(\.[0-9]*\)\{0,1\}\).*/\1/p'; }
server=$("$1/postgres" --version | number)
headers=$(grep '^#define PG_VERSION ' "$2/pg_config.h" | number)

if [ "$(printf '%s\n' "$server" "$headers" | sort -V | head -n 1)" != "$headers" ]; then
  echo "Nothing was installed: the server is PostgreSQL $server, but its headers are those of $headers." >&2
  echo "That server might not start with qlog. Update it first, or build with the headers of $server." >&2
  exit 1
fi
