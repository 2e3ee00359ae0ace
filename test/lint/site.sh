#!/usr/bin/env bash
# "make site" builds the website, with each page of the manual. Prints TAP.
set -u
shopt -s globstar
cd "$(dirname "$0")/../.." || exit 1
unset MAKEFLAGS MAKELEVEL MFLAGS

build_and_check() {
  local page
  make --no-print-directory site || return
  for page in doc/**/*.md; do
    # The folder "clients" has programs, "internals" is for developers, and MkDocs gives a README the name "index".
    [[ $page != doc/@(clients|internals)/* ]] || continue
    page=${page/README/index}
    [ -s "build/site/${page%.md}.html" ] || { echo "the site lacks $page"; return 1; }
  done
  [ ! -e build/site/doc/internals ] || { echo "the site has the pages for developers"; return 1; }
}

echo 1..1
if output=$(build_and_check 2>&1); then
  echo "ok 1 - make site builds each page"
else
  echo "not ok 1 - make site builds each page"
  tail -n 12 <<<"$output" | sed 's/^/#   /'
  exit 1
fi
