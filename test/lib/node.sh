#!/bin/sh
# Fails, and says why in one line, unless the PATH has npm and the Node.js that the packages need. Debian's own is too old.
needed=$(sed -n 's/.*"node": ">=\([0-9]*\)".*/\1/p' "$(dirname "$0")/../../src/console/package.json")

if ! found=$(node --version 2>/dev/null); then
  lack='no node'
elif major=${found%%.*} && [ "${major#v}" -lt "$needed" ]; then
  lack="node $found"
elif ! command -v npm >/dev/null; then
  lack='no npm'
else
  exit 0
fi
echo "this needs Node.js $needed or newer with npm (https://nodejs.org), but the PATH has $lack" >&2
exit 1
