#!/usr/bin/env bash
# Freezes the version of qlog.control as a release, and begins the next version. Called by "make begin-version".
#
#   test/releases/begin_version.sh NEXT COMMIT
#
# COMMIT is the released commit or its tag. The changes are left in git's index.
# keep_release.sh then stores what the release's own build writes.
set -eu -o pipefail
cd "$(dirname "$0")/../.."
unset MAKEFLAGS MAKELEVEL MFLAGS

fail() {
  echo "$1" >&2
  exit 2
}

version_in() { sed -n "s/^default_version = '\(.*\)'/\1/p"; }

[[ $# -eq 2 && $1 =~ ^[0-9]+\.[0-9]+$ ]] || fail 'usage: make begin-version NEXT=MAJOR.MINOR RELEASED=COMMIT'
next=$1
commit=$(git rev-parse --verify --quiet --short=12 "$2^{commit}") || fail "$2 is not a commit"
released=$(version_in <qlog.control)
pattern=${released//./\\.}

[ "$(git show "$commit:qlog.control" | version_in)" = "$released" ] || fail "$2 does not have version $released"
printf '%s\n' "$released" "$next" | sort --version-sort --unique --check=quiet || fail "$next does not come after $released"
[ -z "$(git status --porcelain)" ] || fail 'commit your changes first'

# The scripts come from the released commit, because the build joins some of them from files that may have changed since.
freeze_scripts() {
  local source=build/released-source script

  rm -rf "$source"
  mkdir -p "$source"
  git archive "$commit" Makefile qlog.control sql src | tar -x -C "$source"
  make -s -C "$source" show-scripts >/dev/null
  "$source/src/pgmq/install.sh" install "$PWD/$source/build"
  cp "$source"/build/qlog_jobs--*--"$released".sql sql/

  for script in "$source"/{build,sql}/*--*--*.sql; do
    grep -qF "  ${script##*/}" test/releases/scripts.sha256 ||
      (cd "${script%/*}" && sha256sum "${script##*/}") >>test/releases/scripts.sha256
  done
  rm -rf "$source"
}

begin_qlog() {
  git mv "sql/qlog--$released.sql" "sql/qlog--$next.sql"
  sed -i "1c-- qlog $next: all objects of a new installation. qlog--$released--$next.sql brings an existing one to the same state." \
    "sql/qlog--$next.sql"
  printf '%s\n' \
    "-- qlog $released to $next. A new installation runs qlog--$next.sql instead, and both must leave the same objects." \
    '\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit' >"sql/qlog--$released--$next.sql"
}

# What follows this line in a file of src/jobs belongs to one version alone.
begin_jobs() {
  local marker='^---- Only in this version' tables

  tables=$(sed "1,/$marker/d" src/jobs/new_tables.sql)
  [ -z "$tables" ] || printf '\n\n---- What version %s has added\n%s\n' "$released" "$tables" >>src/jobs/install.sql
  sed -i "/$marker/q" src/jobs/new_tables.sql
  sed -i "/$marker/q" src/jobs/changes.sql
  sed -i "/$marker/q" src/jobs/update_end.sql
}

# npm and pip read the version only from their own files.
raise_versions() {
  sed -i "s/^default_version = .*/default_version = '$next'/" qlog.control sql/qlog_jobs.control
  sed -i -E "1,10s/^( *\"version\": |version = )\"$pattern\.[0-9]+\"/\1\"$next.0\"/" \
    src/clients/node/package.json src/clients/python/pyproject.toml src/console/package{,-lock}.json
  sed -i -E "s/:$pattern\.[0-9]+-/:$next.0-/" doc/containers.md
}

begin_changelog() {
  local section="## $next.0 (unreleased)\n\nThe extensions \`qlog\` and \`qlog_jobs\` have version $next.\n\n"

  sed -i "/^## /s/(unreleased)/($(git log -1 --format=%cs "$commit"))/" doc/changelog.md
  sed -i "0,/^## /s//$section&/" doc/changelog.md
}

list_release() {
  printf '%-12s %-9s %s\n' "$released" source "$commit" >>test/releases/history.txt
  sed -i "/^release: /{s/.*/release: $released/;q}" test/releases/comparison/accepted.txt
}

freeze_scripts
begin_qlog
begin_jobs
raise_versions
begin_changelog
list_release
git add --all
