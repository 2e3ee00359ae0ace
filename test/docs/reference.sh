#!/usr/bin/env bash
# reference.sh [PAGE...]: runs reference.pl on doc/.
# Called by "make reference" after the build; uses a private copy of PostgreSQL and a private cluster.
set -u
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
pg_locate || { echo "PostgreSQL is not installed; run make deps" >&2; exit 1; }
private_dir reference
pg_copy "$private/pg" && make -s -C "$top" install DESTDIR="$private/pg" >/dev/null || exit 1
cluster_init "$private/c" && cluster_start "$private/c" || exit 1
cluster_psql "$private/c" -c 'CREATE EXTENSION qlog; CREATE EXTENSION qlog_jobs' &&
  PGHOST="$private/c" PGUSER=postgres PGDATABASE=postgres "$top/test/docs/reference.pl" "$top/doc" "$top/doc" "$@"
status=$?
cluster_stop "$private/c" immediate
exit $status
