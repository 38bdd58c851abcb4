# Sourced by wine.sh, arm64.sh, cgroups.sh and ../dht/run.sh, which `cargo xtask` starts with the directory for their tools.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
scripts=$PWD/tools/platforms
tools=$1
mkdir -p "$tools"

# unpack DIR SUITE only|all PACKAGE...
# Unpacks Debian packages into DIR, with `all` also their dependencies. Neither the host's package
# sources nor its installed packages matter, and neither changes.
unpack() {
  local dir=$1 suite=$2 which=$3 state=$1.apt
  shift 3
  [ "$(cat "$dir/.packages" 2>/dev/null)" != "$suite $*" ] || return 0
  rm -rf "$dir" "$state"
  mkdir -p "$dir" "$state/lists/partial" "$state/archives/partial"
  touch "$state/status"
  echo "deb [arch=amd64 signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]" \
    "http://deb.debian.org/debian $suite main" >"$state/sources.list"
  local apt=(timeout 1200 apt-get -qq -o Debug::NoLocking=1 -o APT::Sandbox::User=root
    -o "Dir::Cache=$state" -o "Dir::State::Lists=$state/lists" -o "Dir::State::status=$state/status"
    -o "Dir::Etc::SourceList=$state/sources.list" -o Dir::Etc::SourceParts=-)
  "${apt[@]}" update
  if [ "$which" = all ]; then
    "${apt[@]}" install -y --download-only --no-install-recommends "$@"
  else
    (cd "$state/archives" && "${apt[@]}" download "$@")
  fi
  for package in "$state"/archives/*.deb; do dpkg -x "$package" "$dir"; done
  rm -rf "$state"
  echo "$suite $*" >"$dir/.packages"
}

# Writes an executable script with the commands on standard input.
write_script() {
  { echo '#!/bin/sh'; cat; } >"$1"
  chmod +x "$1"
}

# Builds the CLI as the README installs it, but without optimization.
build_cli() {
  cargo build --locked --ignore-rust-version -p mosaik-cli --no-default-features "$@"
}

# Runs a command in new namespaces, which have only a loopback interface and end with it.
isolated() {
  timeout -s KILL $((900 * ${TIME_FACTOR:-1})) \
    unshare --map-root-user --net --pid --fork --kill-child --mount-proc \
    sh -c 'ip link set lo up && "$@"' sh "$@"
}
