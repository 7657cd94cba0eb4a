# This workflow has never run: `cargo xtask test --only workflows` only checks it with actionlint.
name: gate

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: gate-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-latest
    container:
      # Debian, because Ubuntu has Chromium only as a snap.
      image: rust:1.100-trixie
      # Tests wait for killed processes to be gone, so something has to reap them.
      options: --init
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        options: ["", "--only dependencies --only workflows"]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The tests install MySQL and other servers from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ matrix.options }}
