#!/usr/bin/env bash
# run.sh DIR [SCENARIO...]: runs the scenarios of `cargo xtask dht` side by side, each in its own namespaces.
# MOSAIK_BIN names the CLI. libtorrent is installed in DIR, and the logs are kept there.
source tools/platforms/common.sh
shift
here=$PWD/tools/dht
version=2.1.1
export PYTHONPATH=$tools/libtorrent-$version
python3 -S -c 'import libtorrent' 2>/dev/null ||
  python3 -m pip install --quiet --upgrade --only-binary :all: --target "$PYTHONPATH" "libtorrent==$version"

declare -A running
for scenario in ${*:-$(sed -n 's/^scenario_\(.*\)() {$/\1/p' "$here/scenarios.sh")}; do
  work=$tools/logs/$scenario
  rm -rf "$work"
  mkdir -p "$work"
  (cd "$work" && isolated bash "$here/scenarios.sh" "$scenario" 2>&1 | sed -u "s/^/$scenario: /") &
  running[$scenario]=$!
  sleep 5
done
status=0
for scenario in "${!running[@]}"; do
  wait "${running[$scenario]}" || { echo "$scenario FAILED; see $tools/logs/$scenario"; status=1; }
done
exit "$status"
