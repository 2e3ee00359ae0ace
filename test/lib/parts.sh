# shellcheck shell=bash
# Runs a long series of tests part by part, so that it can be cut short and continued. Sourced by test/full-run and test/release,
# which set $results and $parts, define run_part, and then call run_parts with their own arguments:
#
#   (none)     runs each part that has not passed at this commit
#   PART...    runs the parts whose names begin with these words, even if they have passed
#   --list     shows each part with its last result, and the commit that it tested
#   --names    prints only the names of the parts
#
# shellcheck disable=SC2154 # $results and $parts

# Names the commit, and the uncommitted changes by their checksum.
tested_source() {
  git rev-parse --short HEAD 2>/dev/null | tr -d '\n' || { echo unknown && return; }
  git diff --quiet HEAD || printf '+%s' "$(git diff HEAD | cksum | cut -d ' ' -f 1)"
}

has_passed() { grep -qsF "passed at $source in " "$results/$1.result"; }

# run_and_record PART: a part that is cut short has no result.
run_and_record() {
  local start=$SECONDS verdict=passed total
  rm -f "$results/$1.result"
  echo "== $1"
  run_part "$1" 2>&1 </dev/null | tee "$results/$1.out" || verdict=FAILED
  total=$(grep -E '^[0-9]+ passed, [0-9]+ failed$' "$results/$1.out" | tail -n 1)
  echo "$verdict at $source in $(((SECONDS - start + 59) / 60)) min: $total" >"$results/$1.result"
}

list_parts() {
  local part
  for part in "$@"; do
    printf '%-20s %s\n' "$part" "$(cat "$results/$part.result" 2>/dev/null || echo 'not run')"
  done
}

run_parts() {
  local part word chosen=() count failed=0 source
  [ "$*" != --names ] || { printf '%s\n' "${parts[@]}"; return; }
  [ "$*" != --list ] || { list_parts "${parts[@]}"; return; }

  [ $# -gt 0 ] || chosen=("${parts[@]}")
  for word in "$@"; do
    count=${#chosen[@]}
    for part in "${parts[@]}"; do
      [[ $part != "$word"* ]] || chosen+=("$part")
    done
    [ ${#chosen[@]} -gt "$count" ] || { echo "There is no part $word. PARTS=--list names them all." >&2; return 2; }
  done

  source=$(tested_source)
  mkdir -p "$results"
  trap 'exit 130' INT
  for part in "${chosen[@]}"; do
    if [ $# -gt 0 ] || ! has_passed "$part"; then run_and_record "$part"; fi
    has_passed "$part" || failed=$((failed + 1))
  done
  list_parts "${chosen[@]}"
  echo "$((${#chosen[@]} - failed)) passed, $failed failed"
  [ "$failed" -eq 0 ]
}
