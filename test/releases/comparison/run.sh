#!/usr/bin/env bash
# Runs the same failing work on two builds of qlog, and compares what becomes of it. See README.md.
#
#   run.sh [--old SIDE] [--new SIDE] [WORD...]
#   run.sh --list
#
# A SIDE is a version such as 1.5, a commit or tag, or "tree" for the working tree. By default the new side is the tree, and the old
# side is the last release. A WORD selects the cases whose name contains it.
#
# Environment: QLOG_SEED (1), TEST_JOBS (cases at a time, 8), TEST_DEBUG=0 (builds without assertions), TEST_KEEP=1 (keeps the servers' files).
set -eu -o pipefail

# shellcheck source-path=SCRIPTDIR
. "$(dirname "$0")/../../lib/common.sh"
cd "$top"
here=test/releases/comparison
unset MAKEFLAGS MAKELEVEL MFLAGS

# commit_of SIDE: prints the commit of a side, or "tree".
commit_of() {
  local release
  [ "$1" != tree ] || { echo tree; return; }
  release=$(test/releases/history.sh commit "$1") || release=$1
  git rev-parse --verify --quiet "$release^{commit}" || { echo "$1 is no version of qlog, and no commit of this repository." >&2; return 2; }
}

# install_side NAME COMMIT: fills $private/NAME with a PostgreSQL that has the commit's qlog, and with the commit's packages.
install_side() (
  side=$private/$1
  as_user mkdir "$side"
  source=.
  [ "$2" = tree ] || source=$(test/releases/history.sh source "$2")
  pg_locate
  pg_copy "$side/pg"
  mkdir -p "$source/build" "$side/python" "$side/node/qlog-pg"
  flock "$source/build/lock" make -s -j"$(test/lib/jobs.sh)" -C "$source" install install-pgmq DEBUG="${TEST_DEBUG:-1}" PG_CONFIG="$pg_config" DESTDIR="$side/pg"
  ln -s "$pg_bindir" "$side/bin"
  cp -rL "$source/src/clients/python/qlog_pg" "$side/python/"
  tar -c --dereference -C "$source/src/clients/node" --exclude=node_modules --exclude=test --exclude=example . | tar -x -C "$side/node/qlog-pg"
)

main() {
  local last old new=tree words=() old_commit new_commit options=() status=0
  last=$(test/releases/history.sh last)
  old=$last
  while [ $# -gt 0 ]; do
    case "$1" in
      --old) old=${2:?needs a side} && shift ;;
      --new) new=${2:?needs a side} && shift ;;
      --list) exec python3 -B "$here/main.py" --list ;;
      -*) echo "usage: $0 [--old SIDE] [--new SIDE] [WORD...]" >&2 && exit 2 ;;
      *) words+=("$1") ;;
    esac
    shift
  done
  old_commit=$(commit_of "$old")
  new_commit=$(commit_of "$new")

  # The list describes the way from the last release to the tree, so it excuses nothing between two other sides.
  [ "$old_commit $new_commit" != "$(commit_of "$last") tree" ] || options=(--accepted "accepted/$last.txt")

  test/lib/deps.sh build python3 python3-psycopg
  test/lib/node.sh
  private_dir comparison
  [ -z "${TEST_KEEP:-}" ] || { trap - EXIT && echo "kept: $private"; }
  install_side old "$old_commit"
  install_side new "$new_commit"
  npm install --silent --no-audit --ignore-scripts --prefix "$private" pg@8 lossless-json@4.3.4
  cp -r "$here" "$private/comparison"
  chmod -R a+rX "$private"

  as_user -C "$private/comparison" PYTHONPYCACHEPREFIX="$private/pycache" python3 main.py --old "$old" "$private/old" --new "$new" "$private/new" \
    --seed "${QLOG_SEED:-1}" --jobs "${TEST_JOBS:-8}" ${TEST_KEEP:+--keep} "${options[@]}" -- "${words[@]}" || status=$?
  exit "$status"
}

main "$@"
