#!/usr/bin/env bash
# install.sh DIR: unpacks Kubernetes, Prometheus, a container runtime and a minimal Debian into DIR.
# Each part is downloaded once. The host's package databases and caches are not used.
set -euo pipefail
mkdir -p "$1"
cd "$1"
programs=$PWD

# Runs `install_PART` in an empty directory, unless this version of the function has completed before.
provide() {
  local part=$1 recipe
  recipe=$(declare -f "install_$part")
  [ "$(cat "$part.done" 2>/dev/null)" != "$recipe" ] || return 0
  echo "installing $part into $programs"
  rm -rf "$part" "$part.done" cache
  mkdir cache
  "install_$part"
  rm -rf cache
  echo "$recipe" >"$part.done"
}

from_conda() {
  HOME=$programs/cache MAMBA_ROOT_PREFIX=$programs/cache \
    micromamba create --quiet --yes --channel conda-forge --prefix "$programs/$1" "${@:2}"
}

install_kubernetes() {
  from_conda kubernetes kubernetes-server=1.34 kubernetes-client=1.34 coredns etcd
}

# Debian's Prometheus cannot discover pods.
install_prometheus() {
  from_conda prometheus prometheus
}

install_debian() {
  local apt=(apt-get -qq -o Debug::NoLocking=1 -o APT::Sandbox::User=root
    -o "Dir::State::Lists=$programs/cache/lists" -o "Dir::Cache=$programs/cache")
  mkdir -p cache/lists/partial cache/archives/partial
  # `apt-get update` runs the host's hooks, which write outside of this directory.
  printf '#clear APT::Update;\n' >cache/apt.conf
  "${apt[@]}" -c cache/apt.conf update
  (cd cache && "${apt[@]}" download containerd runc containernetworking-plugins systemd-container debootstrap)
  for package in cache/*.deb; do dpkg -x "$package" debian; done
}

# The root of the hosts and of the image. The manual's commands need sudo, curl and Python.
install_root() {
  DEBOOTSTRAP_DIR=$programs/debian/usr/share/debootstrap unshare --mount --pid --fork --mount-proc \
    debian/usr/sbin/debootstrap --variant=minbase --include=systemd,dbus,sudo,curl,python3 bookworm root >root.log
  rm -rf root/var/cache/apt root/var/lib/apt/lists
}

for part in kubernetes prometheus debian root; do provide "$part"; done
