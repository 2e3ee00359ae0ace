#!/bin/sh
# Writes the archive with a release's tests of the packages, and with the pages and examples that they run.
#
#   test/releases/clients/freeze.sh RELEASE
set -eu
cd "$(dirname "$0")/../../.."

{
  git ls-tree -r --name-only "$1" src/clients | grep -E '/(tests?|example)/'
  git ls-tree -r --name-only "$1" test/clients test/t/clients test/t/jobs | grep -v '^test/clients/console/'
  printf '%s\n' README.md doc/howto doc/reference doc/clients/schema.sql
} | xargs git archive "$1" | xz -9 >"test/releases/clients/$1.tar.xz"
