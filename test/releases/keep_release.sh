#!/usr/bin/env bash
# Stores the surfaces, clusters, formats and scripts of the last release in history.txt, and adds the tests that use them.
# Called by "make begin-version". It needs PostgreSQL 15, and takes a few minutes. If a step fails, run this script again.
set -eu -o pipefail
unset MAKEFLAGS MAKELEVEL MFLAGS

# shellcheck source-path=SCRIPTDIR
. "$(dirname "$0")/../lib/common.sh"
cd "$top"
list=test/releases/history.txt
release=$(test/releases/history.sh last)
commit=$(test/releases/history.sh commit "$release")
previous=$(awk '$2 == "clusters" { version = $1 } END { print version }' "$list")
[ "$previous" != "$release" ] || { echo "$list already has the archives of $release" >&2; exit 2; }

install_release() {
  local source

  source=$(test/releases/history.sh source "$commit")
  pg_locate
  pg_copy "$private/pg"
  make -s -j"$(test/lib/jobs.sh)" -C "$source" install install-pgmq PG_CONFIG="$pg_config" DESTDIR="$private/pg"
}

store_surfaces() {
  local server=$private/surface

  cluster_init "$server"
  cluster_start "$server"
  cluster_psql "$server" -c 'CREATE EXTENSION qlog' -f - <test/releases/surface.sql >"test/releases/$release.surface"
  cluster_psql "$server" -c 'CREATE EXTENSION qlog_jobs' -v extension=qlog_jobs -f - \
    <test/releases/surface.sql >"test/releases/qlog_jobs/$release.surface"
  cluster_stop "$server"
  rm -f "test/releases/$previous".{surface,accepted} "test/releases/qlog_jobs/$previous.surface"
}

# The build has only today's qlog_jobs, so the tests keep the script of each released version.
store_scripts() {
  local folder=$private/scripts version

  version=$(git show "$commit:sql/qlog_jobs.control" | sed -n "s/^default_version = '\(.*\)'/\1/p")
  mkdir -p "$folder"
  tar -xf "test/releases/scripts-$previous.tar.xz" -C "$folder"
  cp "$(test/releases/history.sh source "$commit")/build/qlog_jobs--$version.sql" "$folder"
  (cd "$folder" && tar -c --owner=0 --group=0 --numeric-owner --mtime=@0 --mode=644 -- *.sql) | xz -9 >"test/releases/scripts-$release.tar.xz"
}

# list_archive KIND PATH
list_archive() {
  printf '%-12s %-9s %-13s %-44s %s\n' "$release" "$1" tree "$2" "$(sha256sum <"$2" | cut -d ' ' -f 1)" >>"$list"
}

# The released commit still has the archives of the release before it, so they can leave the tree.
replace_archives() {
  awk '/^[0-9]/ && $3 == "tree" { print $4 }' "$list" | xargs git rm --quiet
  sed -i -E '/^[0-9][^ ]* +scripts /d' "$list"
  sed -i -E "/^[0-9]/s/ tree {8}/ $commit/" "$list"
  list_archive clusters "test/stored/$release.tar.xz"
  list_archive scripts "test/releases/scripts-$release.tar.xz"
}

# The clusters and the dump get the tests that those of the previous release have, and take their place in the gate.
add_tests() {
  local name old

  for name in stored dump; do
    old=releases/${name}_${previous//./_}.pl
    sed "s/\b${previous//./\\.}\b/$release/g" "test/t/$old" >"test/t/releases/${name}_${release//./_}.pl"
    git mv "test/t/$old" "test/full/$old"
  done
}

private_dir release
install_release
store_surfaces
test/stored/make.sh "$release" "$pg_bindir"
test/lint/formats.pl --record "$release" >"test/stored/$release.formats"
rm -f "test/stored/$previous.formats"
store_scripts
replace_archives
add_tests
git add --all
