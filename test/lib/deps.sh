#!/usr/bin/env bash
# Installs the Debian packages that qlog needs, of the PostgreSQL version that PG_CONFIG names, or else of the
# distribution's own:
#
#   deps.sh build   to build it and try it out (make demo)
#   deps.sh quick   that and what the quick tests use (make test)
#   deps.sh test    that and what all tests use (make test-all)
#   deps.sh only    nothing but the packages named after it (make site)
#
# Further arguments name more packages. VERSION in such a name stands for the version of PostgreSQL.
#
# Silent and quick when nothing is missing: a few dpkg-query, no network, no privilege. Otherwise
# apt-get runs, as root directly and else through sudo. The PostgreSQL package would create and
# start a cluster "main" when it is first installed, and the PgBouncer package its daemon; the one is
# switched off for the time of the installation, the other after it, so that a test run leaves no
# server behind.
set -eu

kind=${1:-test}
more=("${@:2}")
pg_config=${PG_CONFIG:-pg_config}

say() { printf 'deps: %s\n' "$*" >&2; }

# ---------------------------------------------------------------------------------------------
# Which packages
# ---------------------------------------------------------------------------------------------

# number_in PACKAGE PREFIX: the number in the name of the first package PREFIX<number> that PACKAGE depends on.
number_in() {
  { dpkg-query -W -f='${db:Status-Status} ${Depends}\n' "$1" 2>/dev/null | grep '^installed ' ||
    apt-cache show --no-all-versions "$1" 2>/dev/null | sed -n 's/^Depends: //p'; } |
    sed -n "s/.*\\b$2\\([0-9][0-9]*\\).*/\\1/p" | head -n 1
}

# Sets $pg_version to the number in the packages' names; empty when PG_CONFIG names a PostgreSQL that is no package and
# is complete. false = it cannot be told before apt's lists are here.
find_pg_version() {
  local bindir
  pg_version=
  case "$pg_config" in
    /usr/lib/postgresql/*/bin/pg_config) pg_version=${pg_config#/usr/lib/postgresql/} pg_version=${pg_version%%/*} ;;
    *)
      bindir=$("$pg_config" --bindir 2>/dev/null) || bindir=
      case "$bindir" in
        /usr/lib/postgresql/*/bin) pg_version=${bindir#/usr/lib/postgresql/} pg_version=${pg_version%%/*} ;;
        ?*) [ "$bindir" = /usr/bin ] || [ ! -x "$bindir/postgres" ] || [ ! -e "$("$pg_config" --pgxs)" ] || return 0 ;;
      esac
      ;;
  esac
  [ -n "$pg_version" ] || pg_version=$(number_in postgresql postgresql-)
  [ -n "$pg_version" ]
}

# Sets $packages; false as above.
find_packages() {
  [ "$kind" != only ] || { pg_version= packages=("${more[@]}"); return 0; }
  find_pg_version || return
  packages=(${pg_version:+postgresql-$pg_version postgresql-server-dev-$pg_version}
    liblmdb-dev libzstd-dev libxxhash-dev libkrb5-dev gcc libc6-dev make perl procps util-linux "${more[@]/VERSION/$pg_version}")
  [ "$kind" != build ] || return 0
  packages+=(binutils libipc-run-perl xz-utils)

  # From PostgreSQL 16 on it comes with PostgreSQL, in a version that formats otherwise; where there is none, lint skips it.
  ! { dpkg-query -W pg-bsd-indent || apt-cache show pg-bsd-indent; } >/dev/null 2>&1 || packages+=(pg-bsd-indent)
  [ "$kind" = test ] || return 0
  packages+=(clang-22 libclang-rt-22-dev libc6-dbg python3 python3-psycopg spin tcc valgrind pgbouncer)
  packages+=(${pg_version:+postgresql-$pg_version-plproxy postgresql-$pg_version-repack})
}

# Prints those of the wanted packages that are not installed.
missing_packages() {
  local installed
  installed=$(dpkg-query -W -f='${db:Status-Status} ${Package}\n' 2>/dev/null |
    sed -n 's/^installed //p')
  printf '%s\n' "${packages[@]}" | grep -vxF -f <(printf '%s\n' "$installed") || true
}

# ---------------------------------------------------------------------------------------------
# Installing them
# ---------------------------------------------------------------------------------------------

apt() {
  $sudo env DEBIAN_FRONTEND=noninteractive apt-get -q -y --no-install-recommends -o DPkg::Lock::Timeout=300 "$@" \
    >>"$log" 2>&1 </dev/null 9<&-
}

fail() {
  say "$1; the last lines of apt-get:"
  tail -n 20 "$log" >&2
  exit 1
}

restore_cluster_default() {
  if [ -n "${saved:-}" ]; then
    $sudo cp -p "$saved" "$cluster_conf"
    $sudo rm -f "$saved"
    saved=
  fi
  rm -f "$log"
}

# What is about to come, as apt-get itself counts it.
announce() {
  apt --simulate install "$@" || fail "cannot be installed together: $*"
  say "installing, with what they depend on $(grep -c '^Inst ' "$log") packages:" "$@"
  [ "$kind" != only ] || return 0
  say "PostgreSQL's headers alone bring a compiler of some hundred megabytes; a minute or two where packages come quickly"
}

if ! command -v dpkg-query >/dev/null; then
  for tool in gcc make perl "$pg_config"; do
    command -v "$tool" >/dev/null || { say "not a Debian system, and $tool is missing"; exit 1; }
  done
  exit 0
fi

if find_packages; then
  missing=$(missing_packages)
  [ -n "$missing" ] || exit 0
fi

sudo=
if [ "$(id -u)" -ne 0 ]; then
  command -v sudo >/dev/null ||
    { say "needs root or sudo to install:" ${missing:-packages}; exit 1; }
  sudo=sudo
fi

# Two stages of the tests may come here at once, and apt-get update does not wait for its lock.
exec 9</var/lib/dpkg
flock 9
if find_packages && [ -z "$(missing_packages)" ]; then exit 0; fi

log=$(mktemp)
saved=
cluster_conf=/etc/postgresql-common/createcluster.conf
trap restore_cluster_default EXIT

say "looking for packages (apt-get update)"
apt update || fail "apt-get update failed"
find_packages || fail "cannot tell which version of PostgreSQL the packages here have"
missing=$(missing_packages)
announce $missing
began=$SECONDS
case " $(echo $missing) " in
  *" postgresql-$pg_version "*)
    apt install postgresql-common || fail "cannot install postgresql-common"
    saved=$($sudo mktemp)
    $sudo cp -p "$cluster_conf" "$saved"
    echo 'create_main_cluster = false' | $sudo tee -a "$cluster_conf" >/dev/null
    ;;
esac
apt install $missing || fail "installation failed"

case " $(echo $missing) " in
  *" pgbouncer "*)
    $sudo systemctl disable --now pgbouncer >/dev/null 2>&1 ||
      $sudo service pgbouncer stop >/dev/null 2>&1 || true
    ;;
esac

missing=$(missing_packages)
[ -z "$missing" ] || { say "still missing:" $missing; exit 1; }
say "done after $((SECONDS - began)) s"
