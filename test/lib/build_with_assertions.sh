#!/usr/bin/env bash
# Builds PostgreSQL with assertions, with contrib, PL/Perl and PL/Proxy, and prints the path of its pg_config.
# No distribution packages such a server. The sources come from Debian, through this system's mirror.
# The version is 18 as long as a suite has it, and otherwise 17.
#
#   make test PG_CONFIG=$(test/lib/build_with_assertions.sh)
#
# The build takes five minutes, and is kept in QLOG_CACHE (/var/cache/qlog-tests) until this script changes.
# The user that runs the test servers must be able to read that directory.
set -eu
set -o pipefail
cd "$(dirname "$0")/../.."
unset MAKEFLAGS MAKELEVEL MFLAGS PG_CONFIG COPT DEBUG

# The first of these that can be had is built. sid and testing move on to newer versions, but a stable suite keeps its own.
sources=(sid/postgresql-18 testing/postgresql-18 trixie/postgresql-17)
cache=${QLOG_CACHE:-/var/cache/qlog-tests}
prefix=$cache/postgresql-$(cksum <test/lib/build_with_assertions.sh | cut -d ' ' -f 1)

# get_source SUITE PACKAGE DIRECTORY: unpacks the authors' archive there. This apt has lists of its own, so the system never sees the suite.
get_source() {
  local options=(-q -o Dir::Etc::sourcelist="$PWD/sources.list" -o Dir::Etc::sourceparts=- -o Dir::State::lists="$PWD/lists"
    -o Dir::Cache="$PWD/cache" -o Acquire::Check-Valid-Until=false)

  echo "deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $1 main" >sources.list
  mkdir -p lists/partial cache "$3"
  apt-get "${options[@]}" update || return
  apt-get "${options[@]}" source --download-only --only-source "$2" || return
  tar -xf "$2"_*.orig.tar.*[z2] -C "$3" --strip-components=1
}

get_postgresql() {
  local source

  for source in "${sources[@]}"; do
    get_source "${source%/*}" "${source#*/}" postgresql && return
    echo "the suite ${source%/*} did not give the source of ${source#*/}"
    rm -rf postgresql postgresql-*
  done
  return 1
}

# PostgreSQL asserts that no subtransaction is rolled back while COMMIT runs the deferred triggers. But any such trigger
# in PL/pgSQL that catches an error does that, and so do the flows of qlog_jobs. This allows it, and relaxes nothing else.
allow_caught_errors_in_deferred_triggers() {
  local file=src/backend/access/transam/xact.c
  local first_line='Assert(s->blockState == TBLOCK_SUBINPROGRESS ||'

  [ "$(grep -cF "$first_line" "$file")" -eq 1 ]
  sed -i "s/$first_line/& s->blockState == TBLOCK_END || s->blockState == TBLOCK_PREPARE ||/" "$file"
}

# PostgreSQL asserts that a snapshot which it reuses is not older than the transaction's first one. But for some milliseconds of a
# promotion it still reuses those from the recovery, so any statement can fail, also without qlog. This allows it for those alone.
allow_reused_snapshots_during_promotion() {
  local file=src/backend/storage/ipc/procarray.c
  local in_function='/^GetSnapshotDataReuse(/,/^}/'

  sed -i "${in_function}s/Assert(\(TransactionIdPrecedesOrEquals(TransactionXmin\)/Assert(snapshot->takenDuringRecovery || \1/" "$file"
  [ "$(grep -cF 'Assert(snapshot->takenDuringRecovery ||' "$file")" -eq 1 ]
}

# After each statement, PostgreSQL searches all memory of the session for overruns, which takes half of a busy server's time.
# This leaves the search after its 1st, 2nd, 4th, 8th ... statement. Each chunk is still checked when it is freed.
check_all_memory_less_often() {
  local file=src/backend/tcop/postgres.c
  local call='MemoryContextCheck(TopMemoryContext);'

  [ "$(grep -cF "$call" "$file")" -eq 1 ]
  sed -i "s/$call/{ static uint64 n; n++; if ((n \& (n - 1)) == 0) & }/" "$file"
}

build() {
  test/lib/deps.sh only gcc make libc6-dev bison flex bzip2 pkg-config debian-archive-keyring libipc-run-perl libperl-dev \
    libicu-dev liblz4-dev libreadline-dev libssl-dev libzstd-dev zlib1g-dev
  rm -rf "$cache/postgresql-"* "$cache/source"
  mkdir -p "$cache/source"
  mirror=$(test/lib/debian_mirror.sh)
  cd "$cache/source"
  get_postgresql
  get_source trixie postgresql-plproxy plproxy

  cd postgresql
  allow_caught_errors_in_deferred_triggers
  allow_reused_snapshots_during_promotion
  check_all_memory_less_often
  ./configure --quiet --prefix="$prefix" --enable-cassert --enable-tap-tests --with-perl --with-lz4 --with-zstd --with-ssl=openssl \
    --with-system-tzdata=/usr/share/zoneinfo CFLAGS='-O2 -g1'
  make -s -j"$(nproc)" world-bin
  make -s install-world-bin
  make -s -C ../plproxy PG_CONFIG="$prefix/bin/pg_config" install

  rm -rf "$cache/source"
  chmod -R a+rX "$cache"
  touch "$prefix/complete"
}

mkdir -p "$cache"
exec 8<"$cache"
flock 8
[ -e "$prefix/complete" ] || build >&2
echo "$prefix/bin/pg_config"
