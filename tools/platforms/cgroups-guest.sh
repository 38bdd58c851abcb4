#!/usr/bin/env bash
# MEM-01: fills a member under each kind of limit of cgroup v2. Started by cgroups.sh, with the CLI.
set -euo pipefail
ip link set lo up
mkdir cgroup
mount -t cgroup2 cgroup2 cgroup
echo +memory >cgroup/cgroup.subtree_control
# The copy stays in the page cache of the root cgroup, so the program's code is not charged.
cp "$1" mosaik
export MOSAIK_MDNS=off MOSAIK_PORT_MAPPING=off HOME=$PWD
for _ in {1..200}; do printf '"%400000s"\n' x; done >jobs

fail() {
  echo "FAILED: $1"
  cat member.log client.log
  exit 1
}

client() {
  ./mosaik "$@" --timeout 60s >client.log 2>&1
}

# check NAME FILE: FILE, below the parent cgroup, has the lowest limit.
check() {
  local parent=$PWD/cgroup/$1 member
  export MOSAIK_RUNTIME_DIR=$PWD/$1.run
  mkdir -p "$parent/member"
  echo +memory >"$parent/cgroup.subtree_control"
  echo 128M >"$parent/member/memory.max"
  echo 48M >"$parent/$2"
  (echo 0 >"$parent/member/cgroup.procs" && exec ./mosaik serve "$1.data") >member.log 2>&1 &
  member=$!

  client create queue jobs || fail "the member does not start"
  grep -q "memory limit is 48 MiB.*$parent/$2" member.log || fail "the log does not name the limit"
  ! client push jobs <jobs || fail "more than the limit was accepted"
  grep -q "no memory" client.log || fail "the refusal does not name its cause"
  client ls || fail "the full member does not respond"
  kill "$member" || fail "the member has died"
  wait "$member" || fail "the member does not stop in order"
  rm -r "$1.data"
  echo "ok: $2"
}

check high member/memory.high
check max member/memory.max
check parent memory.high
