#!/usr/bin/env bash
# Installs GCC 16 from conda-forge as the command gcc-16, which the Makefile prefers. The system's gcc stays as it is.
#
#   install_gcc.sh [PREFIX]
#
# Writes PREFIX/bin/gcc-16 and PREFIX/lib/qlog-gcc, through sudo if it must. PREFIX is /usr/local by default.
# The compiler uses the system's headers and libraries, so what it builds needs nothing from conda-forge.
set -eu -o pipefail
umask 022
prefix=$(realpath -m "${1:-/usr/local}")
home=$prefix/lib/qlog-gcc
machine=$(uname -m)

micromamba=$(command -v micromamba) || {
  echo "$0 needs micromamba on the PATH. See https://mamba.readthedocs.io for how to install it." >&2
  exit 1
}
sudo=()
mkdir -p "$prefix" 2>/dev/null && [ -w "$prefix" ] || sudo=(sudo)

# The downloads take a gigabyte, so they go into a cache that is removed at the end.
cache=$(mktemp -d)
trap '"${sudo[@]}" rm -rf "$cache"' EXIT
"${sudo[@]}" rm -rf "$home"
"${sudo[@]}" "$micromamba" create -y -q -r "$cache" -p "$home" --override-channels -c conda-forge "gcc_impl_linux-${machine/x86_64/64}=16"

# This file of specs would make each program look for its libraries in $home. The copy of glibc is not used.
"${sudo[@]}" rm -r "$home"/lib/gcc/*/*/specs "$home"/*-conda-linux-gnu/sysroot

# The system lacks this compiler's libraries for the sanitizers, so they are linked statically.
printf '#!/bin/sh\nexec %q --sysroot=/ -static-libasan -static-libubsan "$@"\n' "$home/bin/$machine-conda-linux-gnu-gcc" >"$cache/gcc-16"
"${sudo[@]}" install -D "$cache/gcc-16" "$prefix/bin/gcc-16"
echo "Installed $prefix/bin/gcc-16, which is GCC $("$prefix/bin/gcc-16" -dumpfullversion)."
