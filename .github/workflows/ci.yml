# The README's tests on four platforms, and for a tag a release with their archives. The full checks are `.ci/run`.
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
        os: [ubuntu-22.04, ubuntu-22.04-arm, macos-latest, windows-latest]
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

  release:
    if: github.ref_type == 'tag'
    needs: test
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          path: dist
          merge-multiple: true
      - run: sha256sum --check ./*.sha256
        working-directory: dist
      # The artifacts of a run expire. The release is a draft until it is complete, so the job can be repeated.
      - run: |
          gh release view "$TAG" || gh release create "$TAG" --draft --verify-tag --title "$TAG" --notes "CHANGELOG.md in each archive lists the changes."
          gh release upload "$TAG" dist/* --clobber
          gh release edit "$TAG" --draft=false
