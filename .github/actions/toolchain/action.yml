name: toolchain
description: Prepares a Debian container that has a checkout. It gets micromamba and GCC 16.

runs:
  using: composite
  steps:
    # The runner's user owns the checkout, and the container's is root.
    - run: git config --global --add safe.directory "$PWD"
      shell: bash
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - run: src/packaging/install_gcc.sh
      shell: bash
