#!/usr/bin/env bash
# Runs erase_customer.sql on every node of Citus, because a customer who has moved may have messages on several.
# Set PGHOST, PGPORT, PGDATABASE and PGUSER for the coordinator. The script stops at the first error, such as a node that is down.
#
# The workers need the coordinator's search_path. If they lack it, add "SET search_path = qlog;" at the top of the SQL file.
# Afterwards, lower qlog.reclaim_timeout and search for the payloads on each node.
set -eo pipefail
recipe=$(dirname "$0")/erase_customer.sql

psql -X -v ON_ERROR_STOP=1 -f "$recipe"
psql -XAt -F ' ' -c "SELECT nodename, nodeport FROM pg_dist_node WHERE noderole = 'primary' AND groupid <> 0" |
  while read -r host port; do psql -X -h "$host" -p "$port" -v ON_ERROR_STOP=1 -f "$recipe"; done
