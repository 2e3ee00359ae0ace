# Runs the gate for each pull request, on Debian 12. Its PostgreSQL 15 can open the clusters that releases have stored.
name: test

on:
  pull_request:

permissions:
  contents: read

# A new push to a pull request ends the run of the one before it.
concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:bookworm
      # The tests kill servers, so an init process must reap their children. Some tests mount file systems.
      options: --init --privileged --shm-size=1g
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git libatomic1 make
      # The archives of older releases come from the history.
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/toolchain
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: build/log
