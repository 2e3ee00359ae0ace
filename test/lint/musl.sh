#!/usr/bin/env bash
# The sources compile with the headers of musl, the C library of Alpine. Nothing is linked or run. Prints TAP.
#
#   test/lint/musl.sh [all]
#
# "all" includes src/pg, which takes half a minute. PostgreSQL's own headers are then still those of a build for glibc.
set -u
cd "$(dirname "$0")/../.." || exit 1
test/lib/deps.sh only musl-tools || exit 1
number=0
failed=0

# musl-gcc does not search /usr/include, where a header that musl lacks would be found among those of glibc.
libraries=$(mktemp -d)
trap 'rm -rf "$libraries"' EXIT
ln -s /usr/include/{zstd.h,zstd_errors.h,xxhash.h,lmdb.h,linux,gssapi,gssapi.h,unicode} "$libraries"
mkdir "$libraries/openssl"
ln -s /usr/include/{,"$(gcc -print-multiarch)"/}openssl/* "$libraries/openssl" 2>/dev/null

# check NAME ARGUMENT...: without REALGCC, musl-gcc would call Debian's compiler.
check() {
  local out
  number=$((number + 1))
  if out=$(REALGCC=$(command -v gcc-16 || echo gcc) musl-gcc -fsyntax-only -Wall -Wextra -Werror -Isrc -isystem "$libraries" "${@:2}" 2>&1); then
    echo "ok $number - $1 with musl"
  else
    failed=1
    echo "not ok $number - $1 with musl"
    head -n 12 <<<"$out" | sed 's/^/#   /'
  fi
}

check 'the core and qlog_dump compile' -std=c23 src/core/*/*.c src/store/*.c src/bin/*.c
if [ "${1:-}" = all ]; then
  check 'the extension compiles' -std=gnu23 -D_GNU_SOURCE '-DQLOG_VERSION="0"' -isystem "$("${PG_CONFIG:-pg_config}" --includedir-server)" src/pg/*/*.c
fi
echo "1..$number"
exit "$failed"
