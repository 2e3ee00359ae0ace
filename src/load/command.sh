#!/usr/bin/env bash
# qlog_load: push each line of a JSON Lines file to a queue, in one transaction.
#
# No format of COPY takes such a file as it is. So each line is escaped for the text format, and goes through a temporary
# table on the server queue_copy. Blank lines are sent too, so that the server's line numbers are those of the file.

set -euo pipefail

usage() {
  cat <<'END'
qlog_load pushes each line of a JSON Lines file to a queue: all of them, or none.

Usage:
  qlog_load [OPTION]... QUEUE FILE

FILE may be - for standard input.

Options:
  -V, --version          show the version, then exit
  -?, --help             show this help, then exit

Connection options, as for psql:
  -d, --dbname=DBNAME    database name or connection string
  -h, --host=HOSTNAME    server host or socket directory
  -p, --port=PORT        server port
  -U, --username=NAME    a role that may push to the queue
END
}

# fail STATUS MESSAGE HINT
fail() {
  printf 'qlog_load: error: %s\nqlog_load: hint: %s\n' "$2" "$3" >&2
  exit "$1"
}

misuse() { fail 1 "$1" 'Try "qlog_load --help" for more information.'; }

# Prints standard input as UTF-8. Windows PowerShell writes UTF-16, and says so in the first two bytes.
as_utf8() {
  local LC_ALL=C start='' nul=''

  # A variable cannot hold a zero byte. Reading stops there, and the byte is put back for the server to refuse.
  if IFS= read -r -d '' -n 2 start && [ ${#start} -lt 2 ]; then nul='\0'; fi
  case $start in
    $'\xff\xfe') iconv -f UTF-16LE -t UTF-8 ;;
    $'\xfe\xff') iconv -f UTF-16BE -t UTF-8 ;;
    *) printf '%s%b' "$start" "$nul" && cat ;;
  esac
}

# Files that were joined with cat may have byte order marks on any line, and both kinds of line end.
as_copy_text() {
  LC_ALL=C sed -e 's/^\xef\xbb\xbf//; s/\r*$//; s/^[ \t]*$//' -e 's/\\/\\\\/g; s/\t/\\t/g; s/\r/\\r/g; s/\x00/\\000/g' -e "\$a\\"
}

# The COMMIT is sent only if the whole input could be read.
script() {
  cat <<'END'
BEGIN;
CREATE FOREIGN TABLE pg_temp.input (payload text) SERVER queue_copy OPTIONS (queue :'queue');
COPY pg_temp.input FROM STDIN WHERE payload <> '';
END
  as_utf8 | as_copy_text || return
  cat <<'END'
\.
\set pushed :ROW_COUNT
DROP FOREIGN TABLE pg_temp.input;
COMMIT;
\echo :pushed
END
}

connection=()
operands=()
while [ $# -gt 0 ]; do
  case $1 in
    -\? | --help) usage; exit ;;
    -V | --version) echo 'qlog_load (qlog) @version@'; exit ;;
    -[dhpU] | --dbname | --host | --port | --username)
      [ $# -gt 1 ] || misuse "option \"$1\" needs a value"
      connection+=("$1" "$2")
      shift ;;
    -[dhpU]* | --dbname=* | --host=* | --port=* | --username=*) connection+=("$1") ;;
    --) shift; operands+=("$@"); break ;;
    -?*) misuse "unknown option \"$1\"" ;;
    *) operands+=("$1") ;;
  esac
  shift
done
[ ${#operands[@]} -eq 2 ] || misuse 'a queue and a file are needed'
queue=${operands[0]}
file=${operands[1]}
if [ "$file" != - ]; then
  if [ ! -r "$file" ] || [ -d "$file" ]; then misuse "cannot read file \"$file\""; fi
  exec <"$file"
fi

psql=$(dirname "$0")/psql
[ -x "$psql" ] || psql=psql
status=0
pushed=$(script | PGCLIENTENCODING=UTF8 PGAPPNAME=qlog_load "$psql" -Xq -v ON_ERROR_STOP=1 -v queue="$queue" "${connection[@]}") || status=$?

# psql ends with 2 if it has no connection. One that breaks during COMMIT leaves the outcome open.
case $status in
  0) echo "pushed $pushed to queue \"$queue\"" ;;
  2) fail 2 'the connection failed' 'If it broke at the very end, look at the queue before you load the file again.' ;;
  *) fail 3 'nothing was pushed' 'If a line is named above, it is that line of the file. Each must hold one JSON value in UTF-8, and end with LF or CRLF.' ;;
esac
