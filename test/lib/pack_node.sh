#!/bin/sh
# Prints a tar archive of this system's Node.js and npm, to be unpacked in /usr/local of a bare Debian. There it also needs libatomic1.
# It must be a build from nodejs.org, because those of distributions depend on more libraries.
set -eu
"$(dirname "$0")/node.sh"
tar -c -C "$(node -p 'path.resolve(process.execPath, "../..")')" bin/node bin/npm bin/npx include/node lib/node_modules/npm
