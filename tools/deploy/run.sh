#!/usr/bin/env bash
# run.sh DIR ARCHIVE SUITE: runs kubernetes.sh or systemd.sh on a release archive, in new namespaces and cgroups.
# Programs are installed in DIR/programs, and the logs are kept in DIR/SUITE.
set -euo pipefail
export PATH=$PATH:/usr/sbin:/sbin
scripts=$(dirname "$(realpath "$0")")
mkdir -p "$1"
dir=$(realpath "$1")
archive=$(realpath "$2")
suite=$3
work=$dir/$suite

exec {lock}>"$dir/lock"
flock --nonblock "$lock" || { echo "another run uses $dir" >&2; exit 1; }
"$scripts/install.sh" "$dir/programs"
rm -rf "$work"
mkdir "$work"
cp "$archive" "$archive.sha256" "$work"

cgroups=()
# shellcheck disable=SC2329
clean_up() {
  # The end of process 1 ends the whole sandbox, and `unshare` waits for that.
  if [ -n "${sandbox:-}" ]; then
    pkill -KILL --parent "$sandbox" || true
    wait "$sandbox" || true
  fi
  [ "${#cgroups[@]}" = 0 ] || find "${cgroups[@]}" -depth -type d -delete
}
trap clean_up EXIT

# A child of this process's cgroup in each hierarchy becomes the sandbox's root.
while IFS=: read -r _ controllers own; do
  hierarchy=/sys/fs/cgroup/${controllers#name=}
  [ -n "$controllers" ] || hierarchy=/sys/fs/cgroup/unified
  [ -d "$hierarchy" ] || continue
  cgroup=$hierarchy${own%/}/mosaik-deploy-$$
  mkdir "$cgroup"
  cgroups+=("$cgroup")
  if [ "$controllers" = cpuset ]; then
    cat "$cgroup/../cpuset.cpus" >"$cgroup/cpuset.cpus"
    cat "$cgroup/../cpuset.mems" >"$cgroup/cpuset.mems"
  fi
done </proc/self/cgroup

(
  for cgroup in "${cgroups[@]}"; do echo "$BASHPID" >"$cgroup/cgroup.procs"; done
  exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin TIME_FACTOR="${TIME_FACTOR:-1}" \
    unshare --cgroup --ipc --mount --net --pid --uts --fork --kill-child --mount-proc \
    bash "$scripts/sandbox.sh" "$dir/programs" "$work" "$suite"
) {lock}>&- &
sandbox=$!
status=0
wait "$sandbox" || status=$?
sandbox=
[ "$status" = 0 ] || echo "The logs are in $work" >&2
exit "$status"
