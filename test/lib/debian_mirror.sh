#!/usr/bin/env bash
# Prints where this system's Debian packages come from. Fails if apt's configuration names no such place.
set -eu

# shellcheck disable=SC2016 # apt expands the fields
apt-get indextargets --format '$(CREATED_BY) $(ORIGIN) $(SITE) $(REPO_URI)' 2>/dev/null |
  awk '$1 == "Packages" && $2 == "Debian" && $NF !~ /-security/ && !found { print $NF; found = 1 } END { exit !found }' ||
  { echo "apt's configuration names no Debian mirror" >&2; exit 1; }
