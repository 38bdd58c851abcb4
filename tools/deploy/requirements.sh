#!/usr/bin/env bash
# Prints what this host lacks for run.sh, and nothing if it can run.

lacks() {
  echo "needs $1"
  exit 0
}

[ "$EUID" = 0 ] || lacks root
[ "$(uname -m)" = x86_64 ] || lacks x86-64
grep -qsx VERSION_CODENAME=bookworm /etc/os-release || lacks "Debian 12, whose packages it unpacks"
command -v micromamba >/dev/null || lacks "the program micromamba"
# The sandbox has this path. systemd-nspawn needs the libraries of the package that has systemd-analyze.
PATH=/usr/sbin:/usr/bin:/sbin:/bin
for program in curl findmnt ip jq nsenter openssl pgrep python3 systemd-analyze unshare; do
  command -v "$program" >/dev/null || lacks "Debian's $program"
done
for controller in blkio cpu cpuacct cpuset devices freezer memory pids systemd; do
  [ -w "/sys/fs/cgroup/$controller/tasks" ] || lacks "a writable cgroup v1 hierarchy for $controller"
done
unshare --cgroup --ipc --mount --net --pid --uts --fork --mount-proc \
  ip link add bridge0 type bridge 2>/dev/null || lacks "permission to create namespaces and a bridge"
