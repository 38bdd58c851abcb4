# The README's commands and a selection of the other tests on four platforms, and for a tag a release with their archives.
# The full checks are `.ci/run`.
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
      - run: cargo run --bin demo
      - run: cargo test --workspace --all-features --test quick
      - run: cargo test --workspace --all-features --test cores --test real_quotes --test libtdx_attest
      # These need no optimized build, and start no example.
      - run: >-
          cargo test --workspace --all-features --test all --
          access::calls:: api::function_streams:: api::functions:: api::ids:: api::prelude:: api::runtimes::
          api::secret_files:: api::seed_lists:: api::stream_macro:: api::tickets:: collections::accessors::
          collections::backup:: collections::basic_operations:: collections::cluster:: collections::deletion::files::
          collections::deletion::hosts:: collections::deletion::in_store:: collections::deployment_helpers::
          collections::eventual:: collections::failure_scopes:: collections::leases:: collections::locks::
          collections::logs:: collections::map_transactions:: collections::map_versions:: collections::queues::
          collections::recovery:: collections::replication:: collections::stores:: collections::type_changes::
          collections::watching:: discovery::admission:: discovery::bootstrap:: discovery::corridors::
          discovery::relay:: discovery::secrets:: discovery::tcp:: discovery::zones:: embed::own_loop:: embed::peers::
          embed::settings:: embed::shutdown:: embed::tasks:: groups::basic_operations:: groups::command_results::
          groups::durable:: groups::leader:: groups::singleton:: groups::streamed_snapshots:: preferences::callers::
          preferences::star:: processes::data_dir:: processes::dht_and_port_mapping:: processes::restart::
          streams::attested:: streams::closing:: streams::conditions:: streams::delivery:: streams::replay::
          streams::sink:: streams::tickets:: streams::undelivered:: streams::workers:: telemetry::health::
          telemetry::prometheus:: telemetry::traces::
      - run: >-
          cargo test --workspace --all-features --test cli --
          host:: manual:: tdx:: ticket:: data::commands:: data::following:: data::http::client:: data::http::requests::
          data::http::serving:: data::http::streams:: data::locking:: data::rights:: data::scripting:: data::service::
          data::serving:: network::cluster:: network::commands:: network::diagnosis:: network::operating::
          network::pipes:: network::remote:: network::secrets::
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
