#!/bin/sh
# Writes the archive with a release's tests of the packages, and with the pages and examples that they run.
#
#   test/releases/clients/freeze.sh VERSION
set -eu
cd "$(dirname "$0")/../../.."
commit=$(test/releases/history.sh commit "$1") || { echo "test/releases/history.txt has no source of $1" >&2; exit 2; }

{
  git ls-tree -r --name-only "$commit" src/clients | grep -E '/(tests?|example)/'
  git ls-tree -r --name-only "$commit" test/clients test/t/clients test/t/jobs | grep -v '^test/clients/console/'
  printf '%s\n' README.md doc/howto doc/reference doc/clients/schema.sql
} | xargs git archive "$commit" | xz -9 >"test/releases/clients/$1.tar.xz"
