#!/usr/bin/env bash
# Checks that Ruff and Prettier would leave the packages, qlog_load and qlog_move as they are. Prints TAP.
#
#   test/lint/package_format.sh [--write]
#
# Their versions are fixed, because each formats a little differently. Ruff comes from conda-forge, and is skipped without micromamba.
set -u
cd "$(dirname "$0")/../.." || exit 1
ruff_version=0.16.9
prettier_version=3.10.3
tools=$PWD/build/format-$ruff_version-$prettier_version
ruff_mode=(--check)
prettier_mode=(--check)
[ "${1:-}" != --write ] || { ruff_mode=() prettier_mode=(--write); }
failed=0

run_ruff() {
  [ -x "$tools/ruff/bin/ruff" ] ||
    micromamba create -y -q -p "$tools/ruff" --override-channels -c conda-forge "ruff=$ruff_version" || return
  "$tools/ruff/bin/ruff" format --no-cache --exclude '*.md' --config src/clients/python/pyproject.toml "${ruff_mode[@]}" src/clients/python src/load src/move
}

run_prettier() {
  test/lib/node.sh || return
  [ -x "$tools/node_modules/.bin/prettier" ] ||
    npm install --silent --no-audit --ignore-scripts --prefix "$tools" "prettier@$prettier_version" || return
  "$tools/node_modules/.bin/prettier" --log-level warn "${prettier_mode[@]}" 'src/clients/node/**/*.{js,cjs,mjs,ts,mts}'
}

# result STATUS NUMBER NAME: judges the command that has printed $output.
result() {
  if [ "$1" -eq 0 ]; then
    echo "ok $2 - $3"
  else
    failed=1
    echo "not ok $2 - $3; make indent formats them"
    head -n 40 <<<"$output" | sed 's/^/#   /'
  fi
}

if command -v micromamba >/dev/null; then
  output=$(run_ruff 2>&1)
  result $? 1 'the Python files are formatted'
else
  echo 'ok 1 # SKIP micromamba is not installed'
fi
output=$(run_prettier 2>&1)
result $? 2 'the files of Node.js are formatted'
echo '1..2'
exit "$failed"
