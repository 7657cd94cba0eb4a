# This workflow has never run: `cargo xtask test --only workflows` only checks it with actionlint.
name: nightly

on:
  schedule:
    - cron: "17 18 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-latest
    outputs:
      phases: ${{ steps.list.outputs.phases }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: |
          phases=$(cargo xtask test --list | awk 'deep { print $1 } /^with --full/ { deep = 1 }' | jq -Rnc '[inputs]')
          echo "phases=$phases" >> "$GITHUB_OUTPUT"

  deep:
    needs: list
    runs-on: ubuntu-latest
    container:
      image: rust:1.100-trixie
      # Some phases mount file systems and make network namespaces.
      options: --init --privileged
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        phase: ${{ fromJSON(needs.list.outputs.phases) }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The phase `released` reads an earlier commit.
          fetch-depth: 0
      # The tests install MySQL and other servers from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo xtask test --full --only ${{ matrix.phase }}
