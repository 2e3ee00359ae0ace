#!/usr/bin/env bash
# Makes the source archive or the Debian package. Called by "make dist" and "make deb".
#
#   package.sh dist   build/dist/qlog-VERSION.tar.gz, with META.json, CHANGELOG.md and SECURITY.md at its top
#   package.sh deb    build/deb/postgresql-MAJOR-qlog{,-pgmq}_*.deb and their source package, for the PostgreSQL of PG_CONFIG
#
# The version is the first heading of doc/changelog.md. DEBFULLNAME and DEBEMAIL name the packager.
set -eu -o pipefail
cd "$(dirname "$0")/../.."
umask 022
unset MAKEFLAGS MAKELEVEL MFLAGS

read -r _ version released < <(grep -m 1 '^## ' doc/changelog.md)
sql_version=$(sed -n "s/^default_version = '\(.*\)'/\1/p" qlog.control)
status=stable
[ "$released" != '(unreleased)' ] || { version+=-dev status=unstable; }
maintainer="${DEBFULLNAME:-Unnamed local build} <${DEBEMAIL:-nobody@example.org}>"
epoch=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || stat -c %Y doc/changelog.md)}
name=qlog-$version
archive=$PWD/build/dist/$name.tar.gz
log=$PWD/build/deb/build.log

# fill [KEY=VALUE...]: copies a template from stdin, replacing each @KEY@.
fill() {
  env MAINTAINER="$maintainer" "$@" perl -pe 's/@([A-Z_]+)@/$ENV{$1} \/\/ die "no value for $1"/ge'
}

# Lists the source files. In a checkout, git knows best which files those are.
# The archives of releases are left out, because only tests read them.
sources() {
  local top=(.clang-tidy .flake8 Makefile README.md LICENSE qlog.control doc expected sql src test)
  if [ -e .git ] && command -v git >/dev/null; then
    git ls-files "${top[@]}"
  else
    find "${top[@]}" ! -type d ! -path src/bin/qlog_dump ! -path '*/__pycache__/*' ! -path '*/node_modules/*'
  fi | grep -v '\.tar\.xz$'
}

# Copies a page of doc/ to the top, with its relative links adjusted.
lift_page() {
  FOLDER=$(dirname "doc/$1") perl -pe 's{\]\((?!https?:|#)}{]($ENV{FOLDER}/}g; s{\]\(doc/\w+/\.\./}{](doc/}g' "doc/$1"
}

# The same source always gives the same bytes.
make_dist() {
  local tree=build/dist/$name
  rm -rf build/dist
  mkdir -p "$tree"
  sources | tar -c -T - | tar -x -C "$tree"
  fill VERSION="$version" SQL_VERSION="$sql_version" STATUS="$status" <src/packaging/META.json.in >"$tree/META.json"
  lift_page changelog.md >"$tree/CHANGELOG.md"
  lift_page operations/security.md >"$tree/SECURITY.md"
  tar -c -C build/dist --sort=name --mtime="@$epoch" --owner=0 --group=0 --numeric-owner --mode=u+rw,go=rX "$name" | gzip -n >"$archive"
  rm -rf "$tree"
}

# Installs the missing Build-Depends of the source package in the current directory.
install_build_depends() {
  local apt=(env DEBIAN_FRONTEND=noninteractive apt-get -q -y --no-install-recommends -o DPkg::Lock::Timeout=300)
  ! dpkg-checkbuilddeps 2>/dev/null || return 0
  [ "$(id -u)" -eq 0 ] || apt=(sudo "${apt[@]}")
  "${apt[@]}" update && "${apt[@]}" build-dep ./
}

# step TITLE COMMAND...: keeps the command's output in a log, and shows its end only after a failure.
step() {
  echo "== $1"
  "${@:2}" >>"$log" 2>&1 || { tail -n 30 "$log"; echo "The whole output is in $log"; exit 1; } >&2
}

# Builds from the archive, so that a file which the archive lacks is noticed. PGXS ignores the CC of the environment, hence MAKEFLAGS.
make_deb() {
  local major suite deb_version=${version/-/\~} cc=${CC:-gcc}
  major=$("${PG_CONFIG:-pg_config}" --version | sed 's/^PostgreSQL \([0-9]*\).*/\1/')
  suite=$(. /etc/os-release && echo "${VERSION_CODENAME:-unstable}")
  rm -rf build/deb
  mkdir build/deb
  cp "$archive" "build/deb/qlog_$deb_version.orig.tar.gz"
  tar -x -f "$archive" -C build/deb
  (
    cd "build/deb/$name"
    cp -r src/packaging/debian .
    rm debian/changelog.in
    fill VERSION="$deb_version" SUITE="$suite" DATE="$(date -R -u -d "@$epoch")" <src/packaging/debian/changelog.in >debian/changelog
    fill <src/packaging/debian/control.in >debian/control.in
    sed "s/PGVERSION/$major/g" debian/control.in >debian/control
    step "Installing what the build needs" install_build_depends
    step "Building qlog $version for PostgreSQL $major, a few minutes" env PG_SUPPORTED_VERSIONS="$major" MAKEFLAGS="CC=${cc// /\\ }" dpkg-buildpackage --no-sign
  )
  rm -rf "build/deb/$name"
  echo "Install it with: sudo apt install" ./build/deb/postgresql-"$major"-qlog_*.deb
}

case ${1:-} in
  dist) make_dist; echo "Wrote build/dist/$name.tar.gz" ;;
  deb) make_dist; make_deb ;;
  *) echo "usage: $0 dist|deb" >&2; exit 2 ;;
esac
