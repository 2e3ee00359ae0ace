# shellcheck shell=bash
# What the gate and the other parts of the full run share. Source it at the top of the tree, as root.
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8

# The archives of older releases come from the git history, and a shallow clone must not pass without their tests.
export QLOG_NEED_HISTORY=1

# Nor may any other test file be skipped, unless test/skips.txt says why.
export QLOG_NO_SKIPS=1

# Share compiled objects among all clones. The Makefile uses relative paths, so an object does not depend on its clone's folder.
export PATH=/usr/lib/ccache:$PATH CCACHE_DIR=${QLOG_CACHE:-/var/cache/qlog-tests}/objects CCACHE_NOHASHDIR=1 CCACHE_MAXSIZE=3G

# Recording where each variable lives, for a debugger, takes an eighth of GCC's time. The machine code is the same without.
[[ ${CC:-} = *clang* ]] || export COPT=${COPT:--fno-var-tracking}

test/lib/deps.sh test git ccache || return

# In this mode, ccache does not preprocess a new file a second time. It then knows only our own headers, so the versions of the others count too.
CCACHE_NAMESPACE=$(dpkg-query -W 'lib*-dev' 'postgresql-server-dev-*' | awk 'NF > 1' | cksum)
export CCACHE_DEPEND=1 CCACHE_NAMESPACE
