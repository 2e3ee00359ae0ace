#!/usr/bin/env bash
# Makes test/stored/RELEASE.tar.xz: clusters that this release has stored, and what it shows when it opens them itself.
#
#   test/stored/make.sh RELEASE [BINDIR]
#
# RELEASE is a version of test/releases/history.txt, which is built and installed into a private copy of PostgreSQL 15. BINDIR names an
# installation that has it already. README.md describes the clusters.
set -eu -o pipefail

[ $# -ge 1 ] || { echo "usage: test/stored/make.sh RELEASE [BINDIR]" >&2; exit 2; }
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$0")/../lib/common.sh"
release=$1
commit=$("$top/test/releases/history.sh" commit "$release") || { echo "test/releases/history.txt has no source of $release" >&2; exit 2; }
private_dir stored
cp "$top"/test/stored/*.sql "$private/"
chmod a+r "$private"/*.sql
out=$private/out

install_release() {
  mkdir "$private/source"
  git -C "$top" archive "$commit" | tar -x -C "$private/source"
  pg_locate
  pg_copy "$private/pg"
  make -s -j"$("$top/test/lib/jobs.sh")" -C "$private/source" install PG_CONFIG="$pg_config" DESTDIR="$private/pg"
  is_1_0 || make -s -C "$private/source" install-pgmq PG_CONFIG="$pg_config" DESTDIR="$private/pg"
}

# The first release lacks many calls, and has no follower.
is_first() { [ "$release" = 1.0-f6931f8 ]; }
is_1_0() { is_first || [ "$release" = 1.0-173db48 ]; }
is_before() { printf '%s\n' "$release" "$1" | sort --version-sort --unique --check=quiet; }

# Servers are named by their directory below $work, and listen on a socket in it.
start() { as_user pg_ctl -D "$work/$1/data" -l "$work/$1/log" -s -w -t 300 -o "-c unix_socket_directories=$work/$1" start; }
stop() { as_user pg_ctl -D "$work/$1/data" -s -w -t 300 -m fast stop; }
sql() { as_user psql -X -q -At -v ON_ERROR_STOP=1 -h "$work/$1" -U postgres -d "${@:2}"; }
run() { sql primary "$@" >/dev/null; }
setting() { run postgres -c "ALTER SYSTEM SET $1" -c 'SELECT pg_reload_conf(), pg_sleep(0.3)'; }

# await SERVER DATABASE CONDITION
await() {
  for _ in $(seq 600); do
    [ "$(sql "$1" "$2" -c "SELECT $3")" != t ] || return 0
    sleep 0.3
  done
  echo "never true: $3" >&2
  return 1
}

# Ends all processes of a server in one moment.
crash() {
  local pids
  mapfile -t pids < <(processes_below "$work/$1")
  kill -STOP "${pids[@]}" 2>/dev/null || true
  kill_below "$work/$1" >/dev/null
  rm -f "$work/$1/data/postmaster.pid" "$work/$1"/.s.PGSQL.*
}

# keep SERVER NAME DATABASE...: stores a server that does not run.
keep() {
  local to=$out/$layout-$2
  mkdir -p "$to"
  cp -r "$work/$1/data" "$to/"
  rm -f "$to/data/postmaster.opts"
  : >"$to/data/postgresql.auto.conf"
  printf '%s\n' "${@:3}" >"$to/DATABASES"
}

# hold DATABASE WORK: leaves a transaction open that has changed a table and done this work.
hold() {
  run "$1" -c BEGIN -c 'INSERT INTO fixture.last VALUES (0)' -c "SELECT $2" -c 'SELECT pg_sleep(900)' 2>/dev/null &
  await primary "$1" "count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND pid <> ALL ('{${held:-}}')"
  held=$(sql primary "$1" -c "SELECT string_agg(pid::text, ',') FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
}

# end_history DATABASE: notes the last sample that look.sql prints, since each later start adds its own.
end_history() {
  await primary "$1" "count(*) > 0 FROM qlog_stat_history WHERE queue = 'members' AND dead > 0"
  run "$1" -c 'CREATE TABLE fixture.history AS SELECT max(at) AS until FROM qlog_stat_history'
  setting 'qlog.history_interval = DEFAULT'
}

fill() {
  local version files=(-f fill.sql)
  is_first || files+=(-f fill_newer.sql)
  for version in $(printf '%s\n' "$private"/fill_[0-9]*.sql | sed -E 's/.*fill_([0-9]+)_([0-9]+).sql/\1.\2/' | sort --version-sort); do
    is_before "$version" || files+=(-f "fill_${version/./_}.sql")
  done
  is_before 1.3 || setting "qlog.history_interval = '1s'"
  run "$1" "${files[@]}"
  is_before 1.3 || end_history "$1"
  is_first || await primary "$1" "count(*) >= 4 FROM queue_traces('year of traces')"
  run "$1" -c "SELECT queue_create('last words', '{\"partition_idle\": \"36500 days\"}')" -c 'CREATE TABLE fixture.last (n int)'
}

# joint DATABASE PARTITION: three pushes, each with a row.
joint() {
  for n in 1 2 3; do echo "INSERT INTO fixture.last SELECT $n FROM queue_push('last words', '$n', '$2');"; done | run "$1"
}

# change DATABASE N: deletes message N of "last changes" together with a row, and reschedules the next one.
change() {
  is_1_0 || run "$1" -c BEGIN -c "INSERT INTO fixture.last VALUES ($2)" \
    -c "DELETE FROM qlog_messages WHERE queue = 'last changes' AND payload::text = '$2'" \
    -c "UPDATE qlog_messages SET visible_at = '2100-01-01+00' WHERE queue = 'last changes' AND payload::text = '$(($2 + 1))'" -c COMMIT
}

init_primary() {
  as_user mkdir -p "$work/primary" "$work/standby"
  as_user initdb -D "$work/primary/data" -U postgres -A trust -N -E UTF8 --locale=C --wal-segsize=1 >/dev/null
  {
    printf '%s\n' "shared_preload_libraries = 'qlog'" "listen_addresses = ''" 'shared_buffers = 16MB' 'max_connections = 20' \
      'autovacuum = off' 'checkpoint_timeout = 1d' 'min_wal_size = 2MB' 'wal_recycle = off' 'qlog.state_memory = 32MB' \
      'qlog.index_memory = 8MB' 'qlog.dedup_memory = 4MB' 'qlog.segment_size = 1MB' 'qlog.preallocate = 0' \
      'qlog.disk_high_pct = 100' 'qlog.disk_reserve = 0'
    if is_before 4.0; then is_first || echo 'qlog.trace_retention = 366d'; else echo 'qlog.history_retention = 366d'; fi
    is_1_0 || echo 'qlog.dedup_memory = 64kB'
    is_before 1.5 || echo 'qlog.max_handler_workers = 0'
    [ "$layout" != shared ] || echo 'qlog.shards = 3'
    [ "$layout" != hierarchical ] || echo 'qlog.directory_layout = hierarchical'
  } >"$work/primary/data/postgresql.conf"
  start primary
  run postgres -c 'CREATE ROLE keeper' -c 'CREATE ROLE writer' -c 'CREATE ROLE reader' -c 'CREATE DATABASE second STRATEGY file_copy' \
    -c 'ALTER DATABASE second SET search_path = mq' -c 'CREATE EXTENSION qlog'
  is_before 1.5 || run postgres -c 'CREATE ROLE runner LOGIN'
  run second -c 'CREATE SCHEMA mq' -c 'GRANT USAGE ON SCHEMA mq TO PUBLIC' -c 'CREATE EXTENSION qlog SCHEMA mq'
}

# The first database, with rewritten files, sleeping partitions and a snapshot. Nothing has been copied from the server yet.
store_clean() {
  setting "qlog.retention_naptime = '100ms'"
  setting "qlog.reclaim_naptime = '100ms'"
  is_first || setting 'qlog.debug_sleep = always'
  fill postgres
  [ "$layout" = shared ] || await primary postgres \
    "qlog_checkpoint() > 0 AND (SELECT count(*) >= 2 FROM qlog_files WHERE queue = 'rewritten' AND state = 'closed' AND bytes < 100000)"
  [ "$layout" = shared ] || is_before 1.10 || await primary postgres \
    "qlog_checkpoint() > 0 AND (SELECT max((pg_stat_file('qlog/' || directory || '/' || name)).size) < 8192
     FROM qlog_queues, pg_ls_dir('qlog/' || directory) AS name WHERE queue = 'pruned' AND name LIKE '%.qdx')"
  setting "qlog.retention_naptime = '1h'"
  setting "qlog.reclaim_naptime = '1h'"

  # Partitions go to sleep after a checkpoint that has something to store, such as this repeated change of an option.
  is_first || await primary postgres \
    "objects >= 400 FROM queue_set('empty', 'partition_idle', '36500 days'), qlog_stat_memory WHERE kind = 'sleeping_partition'"
  run postgres -c 'SELECT qlog_checkpoint(true)' \
    -c "SELECT queue_push('last words', '\"due while the server was down\"', 'due', deliver_at => now() + interval '2 s')"
  stop primary
  keep primary clean postgres
  start primary
  await primary postgres "delayed = 0 FROM qlog_stat_queues WHERE queue = 'last words'"
  setting "qlog.snapshot_interval = '1d'"
  setting "qlog.checkpoint_timeout = '1h'"
}

catch_up() { await standby postgres "pg_last_wal_replay_lsn() >= '$(sql primary postgres -c 'SELECT pg_current_wal_flush_lsn()')'"; }

# A standby that has seen a crash of its primary, and has replayed a part of the WAL twice.
store_standby() {
  setting "wal_keep_size = '64MB'"
  as_user pg_basebackup -h "$work/primary" -U postgres -D "$work/standby/data" -c fast -N -R --no-manifest
  start standby
  joint postgres 'before the crash'
  setting "qlog.log_flush_interval = '60s'"
  joint postgres 'at the crash'
  change postgres 1
  crash primary
  rm "$work/primary/data/qlog/pgsql_tmp.qlog_node" # as in a copy, so that the start begins an epoch
  start primary
  setting 'qlog.log_flush_interval = DEFAULT'
  joint postgres 'after the crash'
  run postgres -c BEGIN -c 'INSERT INTO fixture.last VALUES (4)' -c "SELECT FROM queue_pop('last words', partition => 'before the crash', auto_ack => true)" -c COMMIT
  catch_up
  crash standby
  start standby

  # Without a follower, the work before a restartpoint is in the stash alone.
  if is_first; then
    run postgres -c CHECKPOINT
    catch_up
    sql standby postgres -c CHECKPOINT
  fi
  joint postgres 'after the restart'
  change postgres 3
  catch_up
  crash standby
  keep standby standby-killed postgres

  # The first release cannot promote a standby that has seen a new epoch. Its primary shows what such a standby must have.
  if is_first; then
    crash primary
    cp -r "$work/primary/data" "$private/$layout-primary"
    start primary
  fi
  [ "$layout" = flat ] || return 0
  start standby
  catch_up
  stop standby
  keep standby standby-clean postgres
}

# The second database is only in the logs, and the last pushes only in the WAL. Transactions are open, and
# an earlier crash has cut a delivery short.
store_killed() {
  run postgres -c "SELECT queue_create('last attempt', '{\"retry_limit\": 0}'), queue_push('last attempt', '\"held at a crash\"')"
  hold postgres "FROM queue_pop('last attempt')"
  joint postgres 'after the standby'
  crash primary
  start primary
  fill second
  run second -c "SELECT queue_push('last words', '\"popped by an open transaction\"', 'open')"
  hold second "FROM queue_pop('last words', partition => 'open')"
  hold second "queue_push('last words', '\"never committed\"', 'never')"
  is_1_0 || hold second "queue_delete('last changes', ARRAY(SELECT message_id FROM queue_peek('last changes') WHERE payload::text = '7'))"
  setting "qlog.log_flush_interval = '60s'"
  joint second joint
  change second 5
  crash primary
  wait
  keep primary killed postgres second
}

# Opens a copy of a stored cluster with the release, and writes down what it shows.
record() {
  local step db name=${1##*/} from=$1/data
  if is_first && [ -e "$from/standby.signal" ]; then from=$private/${name%%-*}-primary; fi
  work=$private/record
  as_user mkdir -p "$work/copy"
  chmod -R a+rX "$from"
  as_user cp -r "$from" "$work/copy/data"
  chmod -R go= "$work/copy/data"
  start copy
  [ ! -e "$from/standby.signal" ] || as_user pg_ctl -D "$work/copy/data" -s -w -t 300 promote
  for step in look take; do
    while read -r db; do
      sql copy "$db" -f "$step.sql" </dev/null | sed "s/^/$db|/"
    done <"$1/DATABASES" >"$1/$step.out"
  done
  stop copy
  rm -rf "$work"
}

# Dumps a stored cluster with the release, restores that into a new one, and writes down what it shows.
record_dump() {
  work=$private/dump layout=flat
  mkdir "$out/dump"
  as_user mkdir -p "$work/copy"
  as_user cp -r "$out/flat-clean/data" "$work/copy/data"
  chmod -R go= "$work/copy/data"
  start copy
  as_user pg_dump -h "$work/copy" -U postgres postgres >"$out/dump/dump.sql"
  stop copy
  init_primary
  run postgres -c 'CREATE DATABASE restored'
  run restored <"$out/dump/dump.sql"
  sql primary restored -f look_dump.sql | sed 's/^/restored|/' >"$out/dump/look_dump.out"
  stop primary
  rm -rf "$work"
}

# Most files are the same in all clusters, and are stored once. Like files follow each other, which helps xz.
pack() {
  local sum file first previous=
  cd "$out"
  date -u -d '+364 days' +%F >LAPSES
  cp "$private"/look*.sql "$private/take.sql" .
  while read -r sum file; do
    if [ "$sum" = "$previous" ]; then ln -f "$first" "$file"; else first=$file previous=$sum; fi
  done < <(find . -type f -size +0 -exec sha1sum {} + | sort)
  find . -mindepth 1 -printf '%y %f %p\n' | sort | cut -d ' ' -f 3- |
    tar -c --no-recursion --owner=0 --group=0 --numeric-owner -T - | xz -6 >"$private/packed"
  cp "$private/packed" "$top/test/stored/$release.tar.xz"
}

if [ $# -ge 2 ]; then pg_bindir=$2; else install_release; fi
for layout in flat hierarchical shared; do
  work=$private/$layout
  init_primary
  store_clean
  store_standby
  store_killed
  rm -rf "$work"
  echo "stored: $layout"
done
for cluster in "$out"/*; do record "$cluster"; done
is_before 1.3 || record_dump
pack
ls -l "$top/test/stored/$release.tar.xz"
