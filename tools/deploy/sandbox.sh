# shellcheck shell=bash
# sandbox.sh PROGRAMS WORK SUITE: process 1 of the namespaces that run.sh creates. Protects the host, and runs the suite.
# The network has no route out. Of the host's files only WORK is writable, and of the kernel's settings only the network's.
set -euo pipefail
[ $$ = 1 ] || { echo "only run.sh may start this script" >&2; exit 1; }

export SCRIPTS=/run/deploy/scripts PROGRAMS=/run/deploy/programs WORK=/run/deploy/work

for escaped in $(findmnt --raw --noheadings --output TARGET | grep -vE '^/(dev|proc|sys)(/|$)'); do
  target=$(printf %b "$escaped")
  ! mountpoint -q "$target" || mount -n -o remount,bind,ro "$target"
done
mount -n -t tmpfs tmpfs /run
mkdir -p $SCRIPTS $PROGRAMS $WORK
mount --bind "$(dirname "$0")" $SCRIPTS
mount --bind "$1" $PROGRAMS
mount --bind "$2" $WORK
mount -o remount,bind,rw $WORK
cd $WORK
mkdir logs
mount --bind logs /var/log
for private in /dev/shm /opt /tmp /var/lib; do mount -t tmpfs tmpfs $private; done

# The kubelet finds cgroups in the list of mounts, so those of the host must go, not just be covered.
umount --recursive /sys
mount -t sysfs -o ro sysfs /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
while IFS=: read -r _ controllers _; do
  [ -n "$controllers" ] || continue
  hierarchy=/sys/fs/cgroup/${controllers#name=}
  mkdir "$hierarchy"
  mount -t cgroup -o "${controllers/name=/none,name=}" cgroup "$hierarchy"
done </proc/self/cgroup

mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys

hostname sandbox
ip link set lo up
echo "127.0.0.1 localhost sandbox" >/run/hosts
mount --bind /run/hosts /etc/hosts
echo "nameserver 127.0.0.1" >/run/resolv.conf
# The file may be a link into the host's /run.
resolver=$(realpath -m /etc/resolv.conf)
[ -e "$resolver" ] || install -D /dev/null "$resolver"
mount --bind /run/resolv.conf "$resolver"

# The suites take the CLI, the manifests and the manual from the archive.
export RELEASE=/run/deploy/release
mkdir $RELEASE
tar -xzf mosaik-*.tar.gz -C $RELEASE --strip-components 1
export HOME=/tmp PATH=$RELEASE:$PROGRAMS/kubernetes/bin:$PROGRAMS/debian/usr/bin:$PROGRAMS/debian/usr/sbin:$PATH
exec bash "$SCRIPTS/$3.sh"
