#!/usr/bin/env bash
# Measures which lines of the C the tests run. Called by "make coverage".
#
#   test/coverage/run.sh [STAGE/NAME...]
#
# Each test leaves a profile in build/coverage/profiles. With words, only those tests run, and the profiles of the others stay.
#
# The counters are those of clang, because they can live in a mapped file. Those of gcov are written when a process exits,
# and would be lost with each server that a test kills.
set -u
cd "$(dirname "$0")/../.." || exit 1
test/lib/deps.sh only llvm-22 || exit 1
export TEST_PROFILES=$PWD/build/coverage/profiles CC=clang-22
status=0

if [ $# -eq 0 ]; then
  rm -rf "$TEST_PROFILES"
  set -- unit fuzz sim regress isolation layouts tap
fi
programs=()
servers=()
for word in "$@"; do
  case "${word%%/*}" in
    unit | fuzz | sim) programs+=("$word") ;;
    regress | isolation | layouts | tap | long) servers+=("$word") ;;
    *) echo "$word does not begin with a stage that is measured. Name tests as in tap/022 or unit/test_timer." >&2 && exit 2 ;;
  esac
done

# The processes of a server share their counters. Atomic counters would only slow the other programs down.
[ ${#programs[@]} -eq 0 ] || COVERAGE=single test/run "${programs[@]}" || status=1
[ ${#servers[@]} -eq 0 ] || COVERAGE=atomic test/run "${servers[@]}" || status=1

make -s CC=clang-22 DEBUG=1 COVERAGE=atomic all && test/coverage/report.py || status=1
exit "$status"
