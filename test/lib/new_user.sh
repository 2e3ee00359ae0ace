#!/usr/bin/env bash
# Follows the README, the tour and the clients' pages word for word, as an ordinary user with sudo. It changes the system, so only
# "test/versions readme" calls it, in a root of its own. Each step needs the earlier ones.
#
#   new_user.sh install|first|workers|sql|result|python|node|sample
#
# shellcheck source=/dev/null
set -eu -o pipefail
cd "$(dirname "$0")/../.."
top=$PWD
scratch=$(mktemp -d)
declare -A running

cleanup() {
  local group
  for group in $(jobs -p); do
    kill -- "-$group" || true
  done
  wait
  tail -v -n 30 "$scratch"/*.out 2>/dev/null || true
  rm -rf "$scratch"
}
trap cleanup EXIT

# block PAGE HEADING LANGUAGE [NUMBER]: prints that section's first code block in the language, or a later one.
block() {
  awk -v heading="$2" -v fence='```'"$3" -v wanted="${4:-1}" '
    /^```/ { fenced = !fenced; code = inside && $0 == fence && ++seen == wanted; next }
    !fenced && sub(/^#+ /, "") { inside = $0 == heading }
    code { print; found = 1 }
    END { exit !found }' "$top/$1"
}

# commands EXAMPLE [NUMBER]: prints the first run of commands in the comments of a file of doc/examples, or a later one.
commands() {
  awk -v wanted="${2:-1}" '
    { was_command = is_command; is_command = sub(/^[^ ]+ +\$ /, "") }
    is_command && (seen += !was_command) == wanted { print; found = 1 }
    END { exit !found }' "$top/doc/examples/$1"
}

# start NAME COMMANDS: the last line is a program that runs until Ctrl-C. It goes to the background, and prints to NAME.out.
start() {
  bash -exc "$(sed '$d' <<<"$2")"
  setsid env --default-signal=INT bash -c "$(sed '$!d; s/^/exec env /' <<<"$2")" >"$scratch/$1.out" 2>&1 &
  running[$1]=$!
}

# Ctrl-C, which a terminal sends to the whole process group.
stop() {
  kill -INT -- "-${running[$1]}"
  wait "${running[$1]}"
}

# await NAME COMMAND...: repeats the command until it succeeds. Fails if the program NAME ends before.
await() {
  until "${@:2}"; do
    kill -0 "${running[$1]}"
    [ $SECONDS -lt 900 ] || { echo "waited in vain for: ${*:2}"; return 1; }
    sleep 0.5
  done
}

holds() {
  [ "$(psql -XAtc "SELECT $1")" = t ]
}

open_console() {
  await "$1" grep -q '^Open http' "$scratch/$1.out"
  node -e 'fetch(process.argv[1]).then((page) => process.exit(page.ok ? 0 : 1))' "$(awk '/^Open http/ { print $2 }' "$scratch/$1.out")"
}

step_install() {
  bash -exc "$(block README.md Install sh)"
  . build/shop.env
  holds "ready = 1 FROM qlog_stat_queues WHERE queue = 'q'"
}

step_first() {
  block README.md 'A first job' sql | psql -v ON_ERROR_STOP=1
  timeout 60 sh -c 'until psql -XAtc "SELECT welcomed FROM users" | grep -qx t; do sleep 0.5; done'
}

# mail_worker NAME NUMBER FILE: pushes the three messages, and runs the commands of that worker, which is the first or the second.
mail_worker() {
  bash -exc "$(commands tour.sql)"
  start "$1" "$(commands "$3")"
  await "$1" holds "count(*) = $2 FROM qlog.qlog_messages WHERE state = 'dead' AND last_error ~ 'bad address'"
  holds "count(*) = $2 FROM qlog.qlog_messages WHERE state = 'delayed' AND payload->>'to' ~ 'bob'"
}

step_workers() {
  mail_worker python 1 tour.py
  stop python
  mail_worker node 2 tour.mjs
  start console "$(commands tour.sql 2)"
  open_console console
  stop console
  stop node
  grep 'mail to ann@' "$scratch/python.out"
  grep 'mail to boss@' "$scratch/python.out"
  grep 'mail to ann@' "$scratch/node.out"
}

step_sql() {
  block doc/sql.md 'Commit with your rows' sql | timeout 60 psql -v ON_ERROR_STOP=1
  holds 'invoiced FROM sale'
}

step_result() {
  local page=doc/howto/results.md
  block $page 'Results, status and flows' sql | sudo -i -u postgres psql -v ON_ERROR_STOP=1 -p "$PGPORT" shop
  block $page "Keep a job's result" python | PYTHONPATH=src/clients/python timeout 60 python3 - | grep -Fx "done {'cents': 100}"
}

# try_client PAGE LANGUAGE ENDING PROGRAM COMMANDS: installs in a new project beside a clone, removes the clone, and runs the page's
# producer and worker. The path has the virtual environment's programs, as after its activation.
try_client() {
  cd "$(mktemp -d -p "$scratch")"
  git clone -q "$scratch/origin" qlog
  bash -exc "$5"
  psql -qc "DROP TABLE IF EXISTS orders; SELECT qlog.queue_drop(queue) FROM qlog.qlog_queues WHERE queue = 'confirmations'"
  block "$1" 'Create the queue' sql | psql -v ON_ERROR_STOP=1
  rm -rf qlog
  block "$1" Push "$2" >"producer.$3"
  block "$1" 'Write a worker' "$2" >"jobs.$3"
  "$4" "producer.$3"
  PATH=$PWD/venv/bin:$PATH start worker "$(block "$1" 'Run it' sh)"
  await worker holds 'is_confirmed FROM orders'
  stop worker
}

# The tree comes without its history.
make_origin() {
  git init -q -b main "$scratch/origin"
  git -C "$scratch/origin" --work-tree="$top" add doc src
  git -C "$scratch/origin" -c user.name=test -c user.email=test@example.org commit -q -m source
}

# Debian's packages stand in for PyPI: its wheels for the build, and its psycopg.
step_python() {
  local page=doc/python.md commands ways way
  sudo apt-get -q -y install git python3-venv python3-wheel-whl
  make_origin
  mkdir "$scratch/site"
  ln -s /usr/lib/python3/dist-packages/{psycopg,typing_extensions}* "$scratch/site"
  export PIP_NO_INDEX=1 PIP_FIND_LINKS=/usr/share/python-wheels PYTHONPATH=$scratch/site
  commands=$(block $page 'Install the package' sh && block doc/reference/packages.md Install sh)
  mapfile -t ways < <(grep '^pip ' <<<"$commands")
  for way in "${ways[@]}"; do
    try_client $page python py venv/bin/python "$(grep -v '^pip ' <<<"$commands")"$'\n'"$way"
    venv/bin/qlog-worker --help >/dev/null
  done
  echo "${#ways[@]} passed, 0 failed"
}

# Node.js comes without pnpm.
step_node() {
  local page=doc/node.md commands ways way
  make_origin
  export npm_config_yes=true
  commands=$(block $page 'Install the package' sh && block doc/reference/packages.md Install sh 2)
  mapfile -t ways < <(grep -E '^p?npm ' <<<"$commands" | sed 's/^pnpm/npx pnpm@12/')
  for way in "${ways[@]}"; do
    try_client $page js mjs node "$(grep -vE '^p?npm ' <<<"$commands")"$'\n'"$way"
    node_modules/.bin/qlog-worker --help >/dev/null
  done
  echo "${#ways[@]} passed, 0 failed"
}

step_sample() {
  start sample 'make console'
  open_console sample
  stop sample || [ $? -eq 130 ]
}

[ "$1" = install ] || . build/shop.env
"step_$1"
