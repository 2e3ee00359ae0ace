#!/usr/bin/env bash
# A complete qlog worker on psql. Replace queues and handle. See doc/howto/other-clients.md.
set -u

queues='{urgent,payments}'

# sql [-v NAME=VALUE]...: runs the statements on standard input. Each call connects anew, with the PG* environment variables.
# It leaves the rows in $rows, and the SQLSTATE and text of a failure in $state and $error.
sql() {
  rows=$(psql -XAtq -v ON_ERROR_STOP=1 -v VERBOSITY=verbose -v queues="$queues" -v lease="$lease" -v ids="{$id}" "$@" 2>"$errors") && return
  error=$(<"$errors") state=
  [[ $error =~ :\ +([0-9A-Z]{5}): ]] && state=${BASH_REMATCH[1]}
  return 1
}

# Does the work for one message, and commits it together with the ack.
handle() {
  sql -v payload="$payload" <<'SQL'
BEGIN;
SELECT queue_ack(:lease, :'ids', strict => true);
INSERT INTO payment SELECT * FROM json_populate_record(NULL::payment, :'payload');
COMMIT;
SQL
}

# Handles one message, or waits for one. Line breaks in JSON are only white space, so the payload fits on one line.
step() {
  sql <<<"SELECT lease_id, message_id, translate(payload::text, E'\r\n', '  ') FROM queue_pop(queues => :'queues')" || return
  if [ -z "$rows" ]; then
    sql <<<"CALL queue_wait(queues => :'queues', wait => '2 s')"
    return
  fi
  IFS='|' read -r lease id payload <<<"$rows"
  state='' error='the handler failed'
  handle && return
  echo "message $id failed: $error" >&2
  case $state in
    QL001 | 40001 | 40P01) sql <<<'SELECT queue_release(:lease)' ;; # a lost lease, or a conflict between transactions
    *) sql -v reason="${error:0:1000}" <<<"SELECT queue_nack(:lease, reason => :'reason')" ;;
  esac
}

lease='' id='' stopping=''
errors=$(mktemp) || exit
trap 'rm -f "$errors"' EXIT
trap 'stopping=yes' TERM INT # bash lets the running command finish first

until [ "$stopping" ]; do
  step && continue
  case $state in
    22* | 42* | 54*) echo "$error" >&2 && exit 1 ;; # a bad argument, a missing queue or privilege, a fixed limit
    53400) ;;                                       # too many sessions are waiting
    *) echo "trying again: $error" >&2 ;;
  esac
  sleep 1
done
exit 0
