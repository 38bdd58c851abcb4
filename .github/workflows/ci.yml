# The README's tests on three platforms, and for a tag the release archives. The full checks are `.ci/run`.
name: ci

on:
  push:
    branches: [main]
    tags: ["*"]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        # A Linux binary needs the glibc of its builder, and that of Ubuntu 22.04 is older than Debian 12's.
        os: [ubuntu-22.04, macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 120
    steps:
      # The tests read files of the repository, and expect their own line endings.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
      - run: rustup update --no-self-update stable
      - run: cargo run -p quickstart
      - run: cargo test --workspace --all-features --test quick
      - if: github.ref_type == 'tag'
        run: cargo xtask dist
      - if: github.ref_type == 'tag'
        uses: actions/upload-artifact@v4
        with:
          name: mosaik-${{ runner.os }}-${{ runner.arch }}
          path: target/dist
          if-no-files-found: error
