#!/usr/bin/env bash
# Freezes the newest version of the changelog as a release, and begins the next version. Called by "make begin-version".
#
#   test/releases/begin_version.sh NEXT COMMIT
#
# NEXT is a version such as 2.1, or a patch release such as 2.0.1, which keeps the SQL scripts as they are.
# COMMIT is the released commit or its tag. The changes are left in git's index.
# keep_release.sh then stores what the release's own build writes.
set -eu -o pipefail
cd "$(dirname "$0")/../.."
unset MAKEFLAGS MAKELEVEL MFLAGS

fail() {
  echo "$1" >&2
  exit 2
}

newest_in_changelog() { awk '/^## / && !seen++ { print $2 }'; }

[[ $# -eq 2 && $1 =~ ^([0-9]+\.[0-9]+)(\.[0-9]+)?$ ]] || fail 'usage: make begin-version NEXT=MAJOR.MINOR[.PATCH] RELEASED=COMMIT'

# The extensions have versions of two numbers, and the releases have three.
next=${BASH_REMATCH[1]}
next_release=$next${BASH_REMATCH[2]:-.0}
last_release=$(newest_in_changelog <doc/changelog.md)
released=${last_release%.*}
pattern=${released//./\\.}
commit=$(git rev-parse --verify --quiet --short=12 "$2^{commit}") || fail "$2 is not a commit"

is_patch() { [ "$next" = "$released" ]; }

[ "$(git show "$commit:doc/changelog.md" | newest_in_changelog)" = "$last_release" ] || fail "$2 does not have version $last_release"
printf '%s\n' "$last_release" "$next_release" | sort --version-sort --unique --check=quiet || fail "$1 does not come after $last_release"
is_patch || [ "$next_release" = "$next.0" ] || fail "$1 is not a patch release of $released"
[ -z "$(git status --porcelain)" ] || fail 'commit your changes first'

# The scripts come from the released commit, because the build joins some of them from files that may have changed since.
freeze_scripts() {
  local source=build/released-source script scripts

  rm -rf "$source"
  mkdir -p "$source"
  git archive "$commit" Makefile qlog.control sql src | tar -x -C "$source"
  make -s -C "$source" show-scripts >/dev/null
  "$source/src/pgmq/install.sh" install "$PWD/$source/build"
  mkdir "$source/jobs"
  mv "$source"/build/qlog_jobs--*.sql "$source/jobs"
  scripts=("$source"/{build,sql}/*--*--*.sql)

  # The full script of qlog and the joined ones of qlog_jobs are frozen for the patch releases, and the next version replaces them.
  if is_patch; then
    scripts+=("$source/sql/qlog--$released.sql" "$source"/jobs/*.sql)
  else
    sed -i -E "/  (qlog|qlog_jobs|qlog_jobs--.*)--$pattern\.sql$/d" test/releases/scripts.sha256
  fi

  for script in "${scripts[@]}"; do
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

# npm and pip read the version only from their own files.
raise_versions() {
  sed -i "s/^default_version = .*/default_version = '$next'/" qlog.control sql/qlog_jobs.control
  sed -i -E "1,10s/^( *\"version\": |version = )\"$pattern\.[0-9]+\"/\1\"$next_release\"/" \
    src/clients/node/package.json src/clients/python/pyproject.toml src/console/package{,-lock}.json
  sed -i -E "s/:$pattern\.[0-9]+-/:$next_release-/" doc/examples/{github_actions,cloudnativepg_cluster}.yaml
  sed -i -E "s/^(#define QC_THIS_RELEASE|THIS_RELEASE =) \"[0-9.]+\"/\1 \"$next_release\"/" \
    src/core/base/release.h src/clients/python/qlog_pg/command.py
}

begin_changelog() {
  local section="## $next_release (unreleased)\n\nThe extensions \`qlog\` and \`qlog_jobs\` have version $next.\n\n"

  sed -i "/^## /s/(unreleased)/($(git log -1 --format=%cs "$commit"))/" doc/changelog.md
  sed -i "0,/^## /s//$section&/" doc/changelog.md
}

# The tests call the release 2.0.0 "2.0". The comparison gets an empty list of differences.
list_release() {
  local name=${last_release%.0} lists=test/releases/comparison/accepted previous

  previous=$(test/releases/history.sh last)
  printf '%-12s %-9s %s\n' "$name" source "$commit" >>test/releases/history.txt
  sed "1s/release $previous /release $name /; 2q" "$lists/$previous.txt" >"$lists/$name.txt"
  rm "$lists/$previous.txt"
}

freeze_scripts
is_patch || begin_qlog
raise_versions
begin_changelog
list_release
git add --all
