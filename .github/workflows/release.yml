# This workflow has never run: `cargo xtask test --only workflows` only checks it with actionlint.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  archive:
    runs-on: ubuntu-latest
    container: rust:1.100-trixie
    timeout-minutes: 180
    strategy:
      matrix:
        target: [x86_64-unknown-linux-gnu, aarch64-unknown-linux-gnu, aarch64-apple-darwin]
        include:
          - target: x86_64-unknown-linux-gnu
            options: --pgo
    env:
      OTTLA_REPOSITORY: ${{ github.server_url }}/${{ github.repository }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cargo xtask dist --target ${{ matrix.target }} ${{ matrix.options }}
      - uses: actions/upload-artifact@v5
        with:
          name: ${{ matrix.target }}
          path: |
            target/dist/*.tar.gz
            target/dist/*.whl
            target/dist/*.tgz
            target/dist/*.deb
          if-no-files-found: error

  draft:
    needs: archive
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v6
        with:
          path: downloads
      - env:
          GH_TOKEN: ${{ github.token }}
        run: |
          mkdir archives && cd archives
          # Each target has a copy of the npm package without a binary.
          for file in ../downloads/*/*; do mv -- "$file" .; done
          sha256sum -- ottla* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file ../CHANGELOG.md -- *
