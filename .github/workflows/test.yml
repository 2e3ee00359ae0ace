# Runs the quick tests, with and without the debug checks, for each pull request and before a release, on Debian 12. Its PostgreSQL 15 can open the clusters that releases have stored.
name: test

on:
  pull_request:
  workflow_call:

permissions:
  contents: read

# A new push to a pull request ends the run of the one before it.
concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:bookworm
      # The tests kill servers, so an init process must reap their children.
      options: --init --shm-size=1g
    env:
      LC_ALL: C.UTF-8
      QLOG_NEED_HISTORY: 1
      QLOG_NO_SKIPS: 1
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git libatomic1 make
      # The archives of older releases come from the history.
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      # The runner's user owns the checkout, and the container's is root.
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: make test
      # The fast lint, and the tests with a server once more, with the debug checks and all clusters of the last release.
      - run: make test DEPS=quick TESTS='quick lint regress isolation tap'
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: build/log
