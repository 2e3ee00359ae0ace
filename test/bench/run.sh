#!/usr/bin/env bash
# Measurements side by side: qlog and its peers on the same private cluster in the same run, so that
# ratios count.  Usage: test/bench/run.sh [CASE...]   (--list names the cases)
# Builds this tree and installs it into a private copy of PostgreSQL: what is installed neither matters nor is
# disturbed.  On a shared machine run it as root under "nice -n -15".
# Each case gets a new cluster.  If a run is cut short, the same command continues with the unfinished cases,
# unless the code or the settings have changed.
# A whole default run rewrites the figures of the manual.
# pgmq and PgQue take part if you supply their SQL files, Redis and BullMQ if redis-server is installed, and Celery
# with python3-celery and python3-redis.  The environment variables, with their defaults:
#   QLOG_PGMQ_SQL      the path of pgmq.sql
#   QLOG_PGQUE_SQL     the path of PgQue's sql/pgque.sql
#   QLOG_NODE          the program Node.js (node)
#   QLOG_BROKERS       for the cases "brokers" and "producers", a PATH with nats-server 2.10 or later, rabbitmq-server,
#                      epmd and redis-server (get_brokers.sh fetches them)
#   QLOG_BEFORE        for the cases steady_keys, million_keys, start_changed_keys, cold_backlog and gaps, the directory with
#                      the programs of a PostgreSQL that has an earlier release of qlog, which is then measured too
#   QLOG_PYTHON_BEFORE for the case python_stream, the folder src/clients/python of an earlier release
#   MINUTES            the limit of the whole run (100)
#   SECS, REPS         the length and number of the runs behind a figure (3, 3)
#   STEADY_SECS        the length of the case "steady" (600)
#   STEADY_RATE        its messages a second (12000)
#   LARGEST            the size in the cases of long queues and many keys (1000000)
#   GAPS, SCALE, SEED  the rows of the case "gaps", a factor for their sizes, and their seed (all, 1, 1)
#   BENCH_DIR          where the results go (build/bench); "python3 test/bench/page.py DIR" writes the pages from them
set -u
[ -z "${QLOG_PGMQ_SQL:-}" ] || QLOG_PGMQ_SQL=$(realpath -e "$QLOG_PGMQ_SQL") || exit 1
[ -z "${QLOG_PGQUE_SQL:-}" ] || QLOG_PGQUE_SQL=$(realpath -e "$QLOG_PGQUE_SQL") || exit 1
[ -z "${QLOG_PYTHON_BEFORE:-}" ] || QLOG_PYTHON_BEFORE=$(realpath -e "$QLOG_PYTHON_BEFORE") || exit 1
[ -z "${BENCH_DIR:-}" ] || BENCH_DIR=$(realpath -m "$BENCH_DIR")
cd "$(dirname "${BASH_SOURCE[0]}")"
. ../lib/common.sh
pg_locate || { echo "PostgreSQL is not installed; run make deps" >&2; exit 1; }
private_dir bench
install -m 755 ./*.py ./*.mjs "$private/"
[ "$*" != --list ] || { as_user python3 bench.py --list; exit; }
cases=$(as_user python3 bench.py --names "$@") || exit 1

as_user sh -c 'command -v redis-server && command -v redis-benchmark' >/dev/null || echo "Redis is left out, because it is not installed."
if [ -n "${QLOG_PGMQ_SQL:-}" ]; then
  install -m 644 "$QLOG_PGMQ_SQL" "$private/pgmq.sql" || exit 1
else
  echo "pgmq is left out, because QLOG_PGMQ_SQL does not name its file pgmq.sql."
fi
if [ -n "${QLOG_PGQUE_SQL:-}" ]; then
  install -m 644 "$QLOG_PGQUE_SQL" "$private/pgque.sql" || exit 1
else
  echo "PgQue is left out, because QLOG_PGQUE_SQL does not name its file pgque.sql."
fi
cp -r "$top/src/clients/python" "$private/python" && chmod -R a+rX "$private/python" || exit 1
if [ -n "${QLOG_PYTHON_BEFORE:-}" ]; then
  cp -r "$QLOG_PYTHON_BEFORE" "$private/python_before" && chmod -R a+rX "$private/python_before" || exit 1
fi

if [[ $cases == *overhead* || $cases == *costs* || $cases == *ceilings* ]]; then
  command -v valgrind >/dev/null || ../lib/deps.sh only valgrind || exit 1
fi

if [[ $cases == *worker* ]]; then
  ../lib/node.sh || exit 1
  npm install --silent --no-audit --ignore-scripts --install-links --prefix "$private" \
    pg@8 graphile-worker@0.18.1 bullmq@6.9.14 pg-boss@12.45.0 ioredis@6 "$top/src/clients/node" || exit 1
  [[ $cases != *steps* ]] || npm install --silent --no-audit --ignore-scripts --install-links --prefix "$private" @dbos-inc/dbos-sdk@5.3.0 || exit 1
  chmod -R a+rX "$private"
fi

if [[ $cases != *worker* && ($cases == *calls* || $cases == *single_pushes* || $cases == *bulk* || $cases == *gaps*) ]]; then
  ../lib/node.sh || exit 1
  npm install --silent --no-audit --ignore-scripts --install-links --prefix "$private" pg@8 "$top/src/clients/node" && chmod -R a+rX "$private" || exit 1
fi

if [[ $cases == *brokers* || $cases == *producers* ]]; then
  [ -n "${QLOG_BROKERS:-}" ] || ./get_brokers.sh "$private/brokers" || exit 1
  ../lib/node.sh || exit 1
  npm install --silent --no-audit --ignore-scripts --install-links --prefix "$private" \
    pg@8 nats@2 amqplib@2 ioredis@6 "$top/src/clients/node" && chmod -R a+rX "$private" || exit 1
fi

if [[ " $cases " = *" console "* ]]; then
  ../lib/deps.sh only chromium-headless-shell && make -s -C "$top" console-package && tar -xzf "$top/build/qlog-console.tgz" -C "$private" &&
    install -m 644 console.js "$private/" &&
    npm install --silent --no-audit --ignore-scripts --prefix "$private" playwright-core@1.66 && chmod -R a+rX "$private/node_modules" || exit 1
fi

# install_build [VARIABLE]
install_build() {
  make -s -C "$top" PG_CONFIG="$pg_config" "$@" all install install-pgmq DESTDIR="$private/pg" >"$private/build.log" 2>&1 ||
    { tail -20 "$private/build.log" >&2; exit 1; }
}

unset MAKEFLAGS MAKELEVEL MFLAGS
pg_copy "$private/pg" || exit 1
install_build
mapfile -t conf <<'CONF'
max_connections = 200
shared_buffers = 1GB
max_wal_size = 8GB
checkpoint_timeout = 30min
autovacuum_naptime = 10s
jit = off
CONF
commit=$(git describe --always --dirty 2>/dev/null)
settings=()
for name in SECS REPS STEADY_SECS STEADY_RATE LARGEST QLOG_NODE QLOG_BROKERS QLOG_BEFORE GAPS SCALE SEED; do
  [ -z "${!name:-}" ] || settings+=("$name=${!name}")
done

# This file lists the finished cases of an unfinished run.  Its name stands for all that the results depend on.
results=${BENCH_DIR:-$top/build/bench}
mkdir -p "$results" || exit 1
finished=$results/finished.$({ echo $cases "${settings[@]}"
  cat "$pg_pkglibdir/qlog.so" "$top"/sql/qlog--*.sql run.sh ./*.py ./*.mjs "${QLOG_PGMQ_SQL:-/dev/null}" "${QLOG_PGQUE_SQL:-/dev/null}"
  find "$top/src/clients" \( -name '*.js' -o -name '*.py' \) -exec cat {} +; } | md5sum | cut -c 1-12)

# run_case NAME SECONDS
run_case() {
  local status build=
  # The normal build does not meter the serial sections, and only the debug build counts steps.
  case "$1" in ceilings | report) build=METER=1 ;; holds) build=DEBUG=1 ;; esac
  [ -z "$build" ] || install_build "$build"
  rm -f "$results/$1.json"
  cluster_init "$private/c" "${conf[@]}" || exit 1
  sed -i '/^qlog\./d' "$private/c/data/postgresql.conf"    # qlog runs with its defaults, unlike in the tests
  cluster_start "$private/c" || { tail -20 "$private/c/server.log"; exit 1; }
  sync -f "$private"
  as_user -C "$private/c" COMMIT="$commit" TMPDIR="$private/c" PGHOST="$private/c" PGUSER=postgres PGDATABASE=postgres PGDATA="$private/c/data" "${settings[@]}" \
    timeout --foreground "$2" python3 -u "$private/bench.py" "$1" | tee "$results/$1.txt"
  status=${PIPESTATUS[0]}
  [ "$status" -eq 0 ] && cp "$private/c/results.json" "$results/$1.json" && echo "$1" >>"$finished"
  status=$?
  cluster_stop "$private/c" immediate
  kill_below "$private" >/dev/null    # the clients and servers of a case that failed
  rm -rf "$private/c"
  [ -z "$build" ] || install_build
  return "$status"
}

unfinished=
for name in $cases; do
  left=$((${MINUTES:-100} * 60 - SECONDS))
  if grep -qsx "$name" "$finished"; then
    echo "== $name, from an earlier run"
    cat "$results/$name.txt"
  elif [ "$left" -gt 0 ]; then
    echo "== $name, after $SECONDS s"
    run_case "$name" "$left" || unfinished+=" $name"
  else
    unfinished+=" $name"
  fi
done
[ -z "$unfinished" ] || { echo "Failed or out of time:$unfinished.  Run the same command to continue." >&2; exit 1; }
[ $# -gt 0 ] || python3 -B page.py "$results" || exit 1
rm -f "$finished"
echo "Finished after $SECONDS s.  The results are in $results."
