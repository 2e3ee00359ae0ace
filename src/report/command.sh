#!/bin/sh
# qlog_report: write one self-contained HTML page about the queues of a database.

set -eu

usage() {
  cat <<'END'
qlog_report writes one self-contained HTML page about the queues of a database.

Usage:
  qlog_report [OPTION]... [DBNAME]

Options:
  -o, --output=FILE      the page (default: qlog-report.html; - for standard output)
  -l, --last=INTERVAL    the time to show, such as '2 hours' (default: all history)
  -V, --version          show the version, then exit
  -?, --help             show this help, then exit

Connection options, as for psql:
  -d, --dbname=DBNAME    database name or connection string
  -h, --host=HOSTNAME    server host or socket directory
  -p, --port=PORT        server port
  -U, --username=NAME    a member of pg_monitor
END
}

# fail STATUS MESSAGE [HINT]
fail() {
  printf 'qlog_report: error: %s\n' "$2" >&2
  [ $# -lt 3 ] || printf 'qlog_report: hint: %s\n' "$3" >&2
  exit "$1"
}

misuse() { fail 1 "$1" 'Try "qlog_report --help" for more information.'; }

set_option() {
  case $1 in
    -o | --output) output=$2 ;;
    -l | --last) last=$2 ;;
    -d | --dbname) dbname=$2 ;;
    -h | --host) export PGHOST="$2" ;;
    -p | --port) export PGPORT="$2" ;;
    -U | --username) export PGUSER="$2" ;;
    *) misuse "unknown option \"$1\"" ;;
  esac
}

query() {
  PGCLIENTENCODING=UTF8 PGAPPNAME=qlog_report psql -XAtq -v VERBOSITY=terse -v last="$last" \
    ${dbname:+--dbname="$dbname"} <<'END_OF_QUERY'
@include query.sql
END_OF_QUERY
}

page() {
  cat <<'END_OF_HEAD'
<!DOCTYPE html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'">
<title>qlog report</title>
<style>
@include page.css
</style>
<main><noscript>This report draws its plots with JavaScript. It loads nothing from the network.</noscript></main>
END_OF_HEAD
  printf '<script type="application/json" id="data">%s</script>\n' "$data"
  cat <<'END_OF_PAGE'
<script>
'use strict';
@include plot.js
@include page.js
</script>
</html>
END_OF_PAGE
}

output=qlog-report.html last='10 years' dbname=
while [ $# -gt 0 ]; do
  case $1 in
    -\? | --help) usage && exit ;;
    -V | --version) echo 'qlog_report (qlog) @version@' && exit ;;
    --*=*) set_option "${1%%=*}" "${1#*=}" ;;
    -[!-]?*) set_option "${1%"${1#??}"}" "${1#??}" ;;
    -*)
      set_option "$1" "${2-}"
      [ $# -gt 1 ] || misuse "option \"$1\" needs a value"
      shift
      ;;
    *)
      [ -z "$dbname" ] || misuse "too many arguments, beginning with \"$1\""
      dbname=$1
      ;;
  esac
  shift
done

# The psql of the same installation goes first.
PATH=$(dirname "$0"):$PATH

# The data comes first, so that a failed query leaves an older report as it is.
data=$(query) || fail 2 'the connection failed' 'Check --host, --port, --dbname and --username.'
case $data in
  '{'*) ;;
  'no extension') fail 2 'the extension qlog is not installed in this database' 'Name the database of the queues with --dbname.' ;;
  'older than '*) fail 2 "the extension qlog is $data" 'As a superuser, run: ALTER EXTENSION qlog UPDATE' ;;
  'no interval') fail 2 "--last cannot be \"$last\"" "Give a duration with a unit, such as '2 hours'." ;;
  'error 42501') fail 2 'could not read the statistics' 'The role needs: GRANT pg_monitor TO the_role;' ;;
  *) fail 2 'could not read the statistics' ;;
esac
if [ "$output" = - ]; then
  page
else
  page >"$output"
  printf 'Wrote %s. Open it in a browser.\n' "$output" >&2
fi
