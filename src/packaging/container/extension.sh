#!/bin/sh
# Copies the installed Debian package into the layout of an extension image of CloudNativePG. Called by the Containerfile.
#
#   extension.sh MAJOR DIRECTORY
set -eu
major=$1
image=$2

# This is no error, because some builders run this stage for every target.
if [ "$major" -lt 18 ]; then
  echo "CloudNativePG mounts extension images only from PostgreSQL 18 on, and BASE has $major." >&2
fi

mkdir -p "$image/lib" "$image/share/extension" "$image/system" "$image/licenses"
cp "/usr/lib/postgresql/$major/lib/qlog.so" "$image/lib"
cp "/usr/share/postgresql/$major/extension"/qlog* "$image/share/extension"
cp "/usr/share/doc/postgresql-$major-qlog/copyright" "$image/licenses/qlog"

# The server's image lacks LMDB. Every Debian has Zstandard and xxHash, because apt needs them.
cp -L /usr/lib/*/liblmdb.so.0 "$image/system"
cp /usr/share/doc/liblmdb0/copyright "$image/licenses/lmdb"
