#!/usr/bin/env bash
# Finds what history.txt lists.
#
#   history.sh commit VERSION   prints the commit of a release, and fails if the list has none
#   history.sh last             prints the version of the last release
#   history.sh source COMMIT    prints a directory with the source of a commit; it is kept, so that it is compiled only once
#   history.sh archives DIR     writes each archive to DIR/VERSION-KIND.tar.xz, or else the reason to DIR/VERSION-KIND.missing
#
# Tests cannot ask git themselves: they run as another user, on a copy of their inputs. They check the checksums (QlogHistory.pm).
set -eu -o pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
list=$top/test/releases/history.txt

print_commit() {
  awk -v version="$1" '$1 "" == version && $2 == "source" { print $3; found = 1 } END { exit !found }' "$list"
}

print_source() {
  local dir
  dir=$top/build/sources/$(git -C "$top" rev-parse --verify "$1^{commit}")
  if [ ! -d "$dir" ]; then
    mkdir -p "$dir.part"
    git -C "$top" archive "$1" -- . ':!test/stored' | tar -x -C "$dir.part"
    mv "$dir.part" "$dir"
  fi
  echo "$dir"
}

# print_archive NAME COMMIT PATH
print_archive() {
  if [ "$2" = tree ]; then
    cat "$top/$3"
  elif [ -e "$top/build/archives/$1.tar.xz" ]; then
    # A copy of the tree in another root has no git, so test/versions leaves the archives here.
    cat "$top/build/archives/$1.tar.xz"
  else
    git -C "$top" cat-file blob "$2:$3"
  fi
}

write_archives() {
  local dir=$1 version kind commit path name
  mkdir -p "$dir"
  grep '^[0-9]' "$list" | while read -r version kind commit path _; do
    [ "$kind" != source ] || continue
    name=$version-$kind
    if print_archive "$name" "$commit" "$path" >"$dir/$name.part" 2>"$dir/$name.missing"; then
      mv "$dir/$name.part" "$dir/$name.tar.xz"
      rm "$dir/$name.missing"
    else
      rm "$dir/$name.part"
    fi
  done
}

case "$#.${1:-}" in
  1.last) awk '$2 == "source" { version = $1 } END { print version }' "$list" ;;
  2.commit) print_commit "$2" ;;
  2.source) print_source "$2" ;;
  2.archives) write_archives "$2" ;;
  *) echo "usage: $0 commit VERSION | last | source COMMIT | archives DIR" >&2 && exit 2 ;;
esac
