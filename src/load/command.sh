#!/usr/bin/env bash
# qlog_load: push each line of a JSON Lines file, or each element of a JSON array, to a queue, in one transaction.
#
# No format of COPY takes such a file as it is. So each line is escaped for the text format, and goes through a temporary
# table on the server queue_copy. Blank lines are sent too, so that the server's line numbers are those of the file.
# An array goes as one value into an ordinary temporary table, and queue_push_batch_json() splits it.

set -euo pipefail

usage() {
  cat <<'END'
qlog_load pushes each line of a JSON Lines file to a queue: all of them, or none.

Usage:
  qlog_load [OPTION]... QUEUE FILE

FILE may be - for standard input.

Options:
      --array            the file is one JSON array: push its elements
      --lines            push each line, even if the only line is an array
  -V, --version          show the version, then exit
  -?, --help             show this help, then exit

Connection options, as for psql:
  -d, --dbname=DBNAME    database name or connection string
  -h, --host=HOSTNAME    server host or socket directory
  -p, --port=PORT        server port
  -U, --username=NAME    a role that may push to the queue
END
}

# fail STATUS MESSAGE [HINT]
fail() {
  printf 'qlog_load: error: %s\n' "$2" >&2
  [ $# -lt 3 ] || printf 'qlog_load: hint: %s\n' "$3" >&2
  exit "$1"
}

misuse() { fail 1 "$1" 'Try "qlog_load --help" for more information.'; }

gzip_found='the input is compressed with gzip'

# Prints standard input as UTF-8. Windows PowerShell writes UTF-16, and says so in the first two bytes.
as_utf8() {
  local LC_ALL=C start='' nul=''

  # A variable cannot hold a zero byte. Reading stops there, and the byte is put back for the server to refuse.
  if IFS= read -r -d '' -n 2 start && [ ${#start} -lt 2 ]; then nul='\0'; fi
  case $start in
    $'\xff\xfe') iconv -f UTF-16LE -t UTF-8 ;;
    $'\xfe\xff') iconv -f UTF-16BE -t UTF-8 ;;
    $'\x1f\x8b') echo "$gzip_found" >&2; return 1 ;;
    *) printf '%s%b' "$start" "$nul" && cat ;;
  esac
}

# Ends each line with LF. In a file without LF, CR is the line end. After one more LF, such a file still has only one line.
as_lines() {
  { cat && echo; } | LC_ALL=C sed -e '${/^$/d}' -e '1{$s/\r/\n/g}'
}

# Files that were joined with cat may have byte order marks on any line, and both kinds of line end.
as_copy_text() {
  LC_ALL=C sed -e 's/^\xef\xbb\xbf//; s/\r*$//; s/^[ \t]*$//' -e 's/\\/\\\\/g; s/\t/\\t/g; s/\r/\\r/g; s/\x00/\\000/g'
}

# Prints the COPY of standard input, a message for each line. If the first value opens with a bracket, it may be an array that
# fills the file, and the psql variable "bracket" has its line.
copy_lines() {
  local LC_ALL=C lead='' byte nul='' line=1

  while IFS= read -r -d '' -n 1 byte; do
    lead+=$byte
    case $byte in
      $'\n') line=$((line + 1)) ;;
      [$' \t\r\xef\xbb\xbf']) ;;
      '') nul='\0'; break ;;
      *) break ;;
    esac
  done
  if [ "$byte" = '[' ] && [ "$format" != lines ]; then printf '\\set bracket %d\n\\echo bracket :bracket\n' "$line"; fi
  cat <<'END'
CREATE FOREIGN TABLE pg_temp.input (payload text) SERVER queue_copy OPTIONS (queue :'queue');
COPY pg_temp.input FROM STDIN WHERE payload <> '';
END
  { printf '%s%b' "$lead" "$nul" && cat; } | as_copy_text
}

push_lines() {
  as_utf8 | as_lines | copy_lines || return
  cat <<'END'
\.
\set pushed :ROW_COUNT
DROP FOREIGN TABLE pg_temp.input;
SELECT :{?bracket} AND :pushed = 1 AS lone_array \gset
\if :lone_array
  \echo lone array
  \if :refuses_array
    \quit
  \endif
\endif
END
}

# The type json names the line of a fault, so the line ends stay, as escapes.
push_array() {
  cat <<'END'
CREATE TEMPORARY TABLE input (document json) ON COMMIT DROP;
COPY pg_temp.input FROM STDIN;
END
  as_utf8 | as_lines | as_copy_text | LC_ALL=C sed 's/$/\\n/' | tr -d '\n' || return
  cat <<'END'

\.
SELECT count(*) AS pushed FROM pg_temp.input, :schema.queue_push_batch_json(:'queue', document) \gset
END
}

# The lines that this script echoes tell how far it came. The COMMIT is sent only if the whole input could be read.
script() {
  cat <<'END'
\echo connected
BEGIN;
SELECT count(*) = 0 AS missing, min(extnamespace::regnamespace::text) AS schema FROM pg_catalog.pg_extension WHERE extname = 'qlog' \gset
\if :missing
  \echo no extension
  \quit
\endif
\if :queue_is_file
  SELECT :schema.has_queue_privilege(:'queue', 'push') AS raises_if_missing \gset
\endif
END
  if [ "$format" = array ]; then push_array || return; else push_lines || return; fi
  cat <<'END'
COMMIT;
\echo pushed :pushed
END
}

# Says why nothing was pushed, from the progress of the script and the server's last error.
explain() {
  local LC_ALL=C sqlstate line
  local as_array='To push its elements, add --array.'
  local for_csv='For CSV, COPY the file into a table, and push its rows with queue_push(QUEUE, to_jsonb(ROW)).'

  case $progress in
    *'no extension') fail 3 'the extension qlog is not installed in this database' 'Name the database of the queue with --dbname.' ;;
    *'lone array') fail 3 'nothing was pushed, because the file is one JSON array' "$as_array To push it as one message, add --lines." ;;
  esac
  if grep -qxF "$gzip_found" "$input_errors"; then
    fail 3 "nothing was pushed, because $gzip_found" 'Unpack it on the way: zcat FILE | qlog_load QUEUE -'
  fi
  sqlstate=$(sed -nE 's/^[^ ][^:]*:  ([0-9A-Z]{5}): .*/\1/p' "$errors" | tail -n 1)
  line=$(sed -nE 's/^[^:]*:  COPY input[^0-9]*([0-9]+).*/\1/p' "$errors" | tail -n 1)

  # The first line of an array is no JSON value, or it is the whole array, which may be too large for a message.
  if [[ $sqlstate =~ ^(22P02|54000)$ && $progress == *"bracket $line" ]]; then
    fail 3 'nothing was pushed, because the file seems to be one JSON array' "$as_array"
  fi
  if [ "$sqlstate" = 42704 ] && $queue_is_file; then
    fail 3 "nothing was pushed, because \"$queue\" is a file and no queue" \
      'Name the queue first, and then one file. If you do mean a queue of this name, create it with queue_create().'
  fi
  show_errors
  if [[ $sqlstate = 22P02 && ${file,,} = *.[ct]sv ]]; then fail 3 'nothing was pushed, because the file is not JSON' "$for_csv"; fi
  if [[ $sqlstate,$format,$line =~ ^22P02,(lines)?,1$ ]]; then
    fail 3 'nothing was pushed' "Line 1 of the file is not JSON. Each line must hold one JSON value. CR ends a line only in a file without LF. $for_csv"
  fi
  case $sqlstate,$format in
    22P02,array | 22023,array) fail 3 'nothing was pushed' 'With --array, the file must hold one JSON array, in strict JSON. Leave the option out for JSON Lines.' ;;
    22P02,*) fail 3 'nothing was pushed' "Line $line of the file is not JSON. Each line must hold one JSON value. CR ends a line only in a file without LF." ;;
    22021,*) fail 3 'nothing was pushed' 'Save the file as UTF-8, or convert it with iconv.' ;;
    42501,*) fail 3 'nothing was pushed' 'The role needs push on the queue and TEMPORARY on the database, and CREATE there for a new queue.' ;;
    # After an error of the server, the readers of the input would only complain of the closed pipe.
    ,*) cat "$input_errors" >&2; fail 3 'nothing was pushed' ;;
    *) fail 3 'nothing was pushed' ;;
  esac
}

# Only psql's verbose form has the SQLSTATE. It adds places in the server's source, and the hint about to_json() is for SQL.
show_errors() { LC_ALL=C sed -E '/^[^:]*:  (\w+, )?\w+\.[cly]:[0-9]+$/d; /^[^:]*:  .* in to_json\(\)/d' "$errors" >&2; }

format=''
connection=()
operands=()
while [ $# -gt 0 ]; do
  case $1 in
    -\? | --help) usage; exit ;;
    -V | --version) echo 'qlog_load (qlog) @version@'; exit ;;
    --array | --lines)
      [ "${format:-${1#--}}" = "${1#--}" ] || misuse '--array and --lines exclude each other'
      format=${1#--} ;;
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
[ ${#operands[@]} -le 2 ] || fail 1 "too many arguments, beginning with \"${operands[2]}\"" 'Name the queue first, and then one file.'
[ ${#operands[@]} -eq 2 ] || misuse 'a queue and a file are needed'
queue=${operands[0]}
file=${operands[1]}
if [ "$file" != - ]; then
  if [ ! -r "$file" ] || [ -d "$file" ]; then misuse "cannot read file \"$file\""; fi
  exec <"$file"
fi

# A glob without a queue puts a file in that place. "qlog_load orders orders" is no such accident.
queue_is_file=false
if [ -f "$queue" ] && [ "$queue" != "$file" ]; then queue_is_file=true; fi

# In JSON Lines an array is a message like any other. Only this ending says that the file is something else.
refuses_array=false
case ${file,,} in *.json) refuses_array=true ;; esac

psql=$(dirname "$0")/psql
[ -x "$psql" ] || psql=psql
errors=$(mktemp)
input_errors=$(mktemp)
trap 'rm -f "$errors" "$input_errors"' EXIT
status=0
progress=$(script 2>"$input_errors" |
  PGCLIENTENCODING=UTF8 PGAPPNAME=qlog_load "$psql" -Xq -v ON_ERROR_STOP=1 -v VERBOSITY=verbose -v queue="$queue" \
    -v queue_is_file="$queue_is_file" -v refuses_array="$refuses_array" "${connection[@]}" 2>"$errors") || status=$?

# psql ends with 2 if it has no connection. One that breaks during COMMIT leaves the outcome open.
case $status,$progress in
  0,*'pushed '*)
    show_errors
    if [[ $progress == *'lone array'* ]]; then
      echo 'qlog_load: warning: the only line is a JSON array, and became one message; --array would push its elements' >&2
    fi
    echo "pushed ${progress##* } to queue \"$queue\"" ;;
  2,) show_errors; fail 2 'could not connect' 'Check --host, --port, --dbname and --username.' ;;
  2,*) show_errors; fail 2 'the connection broke' 'If that was at the very end, look at the queue before you load the file again.' ;;
  *) explain ;;
esac
