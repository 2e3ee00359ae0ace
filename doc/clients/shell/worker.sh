#!/usr/bin/env bash
# A complete qlog worker on psql. Replace queues and handle. See doc/howto/other-languages.md#the-shell.
#
# To try it as it is, set the PG* variables, run "psql -f doc/clients/schema.sql", and start it with bash.
# The variable CONCURRENCY sets the number of handlers. A handler runs under "set -e", and gives its SQL to with_ack.
set -u
export PGCLIENTENCODING=UTF8

queues='{urgent,payments}'

# Does the work for the message in $payload. The first command that fails ends it, and the message is retried.
handle() {
  with_ack <<'SQL'
INSERT INTO payment SELECT * FROM json_populate_record(NULL::payment, :'payload');
SQL
}

# Keeps the statements on standard input. They run after the handler's end, and commit together with the ack.
with_ack() {
  cat >>"$work"
}

# sql [-v NAME=VALUE]...: runs the statements on standard input. Each call connects anew, with the PG* environment variables.
# It leaves the rows in $rows, and the SQLSTATE and text of a failure in $state and $error.
sql() {
  local errors=$dir/errors.$BASHPID
  rows=$(psql -XAtq -v ON_ERROR_STOP=1 -v VERBOSITY=verbose -v qlog="$schema" -v queues="$queues" -v lease="$lease" -v ids="{$id}" "$@" 2>"$errors") &&
    error='' || error=$(<"$errors")$'\n'
  rm -f "$errors"
  [ "$error" ] || return 0
  state=
  [[ $error =~ :\ +([0-9A-Z]{5}): ]] && state=${BASH_REMATCH[1]}
  return 1
}

# pause_until END: an SQL expression for a third of the time until then.
pause_until() {
  echo "round(greatest(extract(epoch FROM $1 - clock_timestamp()) / 3, 0.05), 3)"
}

# Renews the lease until standard input is closed. A status above 128 means that the pause is over.
renew() {
  trap '' TERM INT
  while [ "$pause" ] && { read -rt "$pause"; [ $? -gt 128 ]; }; do
    if sql <<<"SELECT $(pause_until until) FROM :qlog.queue_renew(:lease) AS until WHERE until IS NOT NULL"; then
      pause=$rows
    else
      printf 'could not renew lease %s: %s' "$lease" "$error" >&2
      pause=1
    fi
  done
}

# Runs the handler and the jobs that it has started, and then commits. Bash ignores "set -e" below an if, && or ||, so no caller may use these.
process() {
  local status
  : >"$work"
  (
    set -e -o pipefail
    shopt -s inherit_errexit
    trap 'wait' EXIT
    handle
    for job in $(jobs -p); do wait "$job"; done
  ) 2>"$work.errors" {renewal}>&-
  status=$?
  if [ "$status" -ne 0 ]; then
    state='' error="the handler failed with status $status: $(tail -c 900 "$work.errors" | tr -d '\0')"$'\n'
  fi
  cat "$work.errors" >&2
  [ "$status" -eq 0 ] || return

  # The ack comes first, because the statements may give up rights. If they roll it back, the lease is still there.
  # A notice would be taken for the error that follows it, so the server sends none.
  sql -v payload="$payload" <<<"BEGIN; SET LOCAL client_min_messages = error;
    SELECT :qlog.queue_ack(:lease, :'ids', strict => true); $(<"$work")
    ; COMMIT; DISCARD ALL; SELECT :qlog.queue_renew(:lease) IS NULL" || return
  state='' error=$'the handler rolled its transaction back\n'
  [[ $rows == *t ]]
}

# Answers a message whose handling has failed. The SQLSTATE, if there is one, chooses the retry.
give_back() {
  local reason
  printf 'message %s failed: %s' "$id" "$error" >&2
  # A supervisor may send its signal to the handler too, so a failure without an SQLSTATE is then put down to the stop.
  if [ -e "$dir/stop" ] && [ -z "$state" ]; then
    sql <<<"SELECT :qlog.queue_release(:lease)"
    return
  fi
  # The way through UTF-16 drops whatever is not a whole, valid character.
  reason=$(head -c 1000 <<<"$error" | iconv -c -f UTF-8 -t UTF-16 2>/dev/null | iconv -f UTF-16 -t UTF-8)
  sql -v state="$state" -v reason="$reason" <<<"SELECT :qlog.queue_fail(:lease, NULL, :'state', :'reason')"
}

# Handles one message, or waits for one. Line breaks in JSON are only white space, so the payload fits on one line.
step() {
  local status
  if [ -z "$schema" ]; then
    sql <<<"SELECT coalesce(min(extnamespace::regnamespace::text), current_schema) FROM pg_extension WHERE extname = 'qlog'" || return
    schema=$rows
  fi
  sql <<<"SELECT concat_ws(E'\n', lease_id, message_id, $(pause_until leased_until), translate(payload::text, E'\r\n', '  '))
    FROM :qlog.queue_pop(queues => :'queues')" || return
  if [ -z "$rows" ]; then
    sql <<<"CALL :qlog.queue_wait(queues => :'queues', wait => '2 s')"
    return
  fi
  IFS=$'\n' read -rd '' lease id pause payload <<<"$rows"
  exec {renewal}> >(renew)
  process
  status=$?
  exec {renewal}>&-
  [ "$status" -eq 0 ] || give_back
}

# Handles one message at a time, until the worker stops or is killed.
serve() {
  work=$dir/work.$BASHPID
  trap stop TERM INT # bash lets the running command finish first
  while [ ! -e "$dir/stop" ] && kill -0 $$ 2>/dev/null; do
    step
    case $?:$state in
      0:*) continue ;;
      *:22* | *:42* | *:54*) printf %s "$error" | tee "$dir/stop" >&2 ;; # a bad argument, a missing queue or privilege, a fixed limit
      *:53400) sleep 1 ;;                                                # too many sessions are waiting
      *) printf 'trying again: %s' "$error" >&2 && sleep 1 ;;
    esac
  done
}

# The file ends all loops. It is empty unless an error is the cause.
stop() {
  : >>"$dir/stop"
  echo stopping >&2
}

schema='' lease='' id='' state=''
dir=$(mktemp -d) || exit
trap 'rm -rf "$dir"' EXIT
trap stop TERM INT

for ((i = 0; i < ${CONCURRENCY:-1}; i++)); do serve & done
until wait; do :; done # A signal interrupts the wait.
[ ! -s "$dir/stop" ]
