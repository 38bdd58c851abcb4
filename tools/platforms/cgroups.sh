#!/usr/bin/env bash
# `cargo xtask cgroups`: runs cgroups-guest.sh on User Mode Linux, which has cgroup v2 on any host.
# The guest sees the host's files read-only, and has no network device.
source "$(dirname "$0")/common.sh"
unpack "$tools/root" bookworm only user-mode-linux
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

mkdir "$work/mount"
mkfs.ext4 -q "$work/volume" 512M >/dev/null
write_script "$work/init" <<END
export PATH="$PATH"
mount -t proc proc /proc
mount /dev/ubda "$work/mount"
cd "$work/mount"
bash "$scripts/cgroups-guest.sh" "$MOSAIK_BIN" && echo "all limits hold"
END
# The kernel aborts when init exits, so only its console tells the result.
TIME_FACTOR=2 TMPDIR=$work isolated setsid --wait "$tools/root/usr/bin/linux.uml" quiet mem=768M \
  "uml_dir=$work" "ubda=$work/volume" rootfstype=hostfs ro "init=$work/init" \
  con0=null,fd:1 con=null ssl=null </dev/null 2>&1 | sed -u '/Kernel panic/,$d' | tee "$work/console" || true
grep -q "all limits hold" "$work/console"
