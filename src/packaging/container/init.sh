# shellcheck shell=bash
# Runs qlog's init script and the user's, at the first start of a container. The entry point of the
# official image sources this file, and provides the functions docker_process_*.
#
#   . init.sh QLOG_SCRIPT USER_DIRECTORY

# Prints the user's scripts in the order in which they run.
qlog_user_scripts() {
  local file
  for file in "$1"/*; do
    case $file in
      *.sh | *.sql) cat "$file" ;;
      *.sql.gz) gunzip -c "$file" ;;
      *.sql.xz) xzcat "$file" ;;
      *.sql.zst) zstd -dc "$file" ;;
    esac
    echo
  done
}

# Succeeds if the user's scripts create what qlog's script would, in a way that fails if it exists.
qlog_user_creates_it() {
  local creation='create +extension +"?qlog"?([^_a-z0-9"]|$)|create +schema +"?qlog"?([^_a-z0-9"]|$)'
  local other_database=

  if grep -q template1 "$1"; then
    # The image for development also has qlog_own_schema, and prepares every database.
    creation+='|create +extension +"?qlog_own_schema.*cascade'
  else
    # What follows such a line may be meant for another database, which this image leaves alone.
    other_database='^ *\\c(onnect)? |createdb |create +database '
  fi
  LC_ALL=C creation=$creation other_database=$other_database awk '
    { line = tolower($0); sub(/^ *(--|#).*/, "", line) }
    ENVIRON["other_database"] != "" && line ~ ENVIRON["other_database"] { exit }
    line ~ ENVIRON["creation"] { found = 1; exit }
    END { exit !found }' <(qlog_user_scripts "$2")
}

if ! docker_process_sql -Atc 'SHOW shared_preload_libraries' | grep -qw qlog; then
  cat >&2 <<'TEXT'
Error: the server does not preload qlog, because your command or configuration file has replaced
       "shared_preload_libraries". Put qlog first in that setting, as in
       "-c shared_preload_libraries=qlog,pg_stat_statements". Then delete the volume that this start
       has initialized, because the init scripts run only on an empty volume.
TEXT
  exit 1
elif qlog_user_creates_it "$1" "$2"; then
  docker_process_init_files "$2"/* "$1"
else
  docker_process_init_files "$1" "$2"/*
fi
