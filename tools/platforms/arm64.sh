#!/usr/bin/env bash
# `cargo xtask arm64`: builds the CLI for aarch64-unknown-linux-gnu, and runs the smoke test under QEMU.
# Afterwards, target/platforms/arm64/mosaik runs that build.
source "$(dirname "$0")/common.sh"
target=aarch64-unknown-linux-gnu
root=$tools/root

unpack "$root" bookworm only qemu-user-static \
  gcc-12-aarch64-linux-gnu cpp-12-aarch64-linux-gnu binutils-aarch64-linux-gnu \
  libgcc-12-dev-arm64-cross libgcc-s1-arm64-cross \
  libc6-arm64-cross libc6-dev-arm64-cross linux-libc-dev-arm64-cross
write_script "$tools/gcc" <<END
export LD_LIBRARY_PATH="$root/usr/lib/x86_64-linux-gnu"
exec "$root/usr/bin/aarch64-linux-gnu-gcc-12" "--sysroot=$root" "\$@"
END
write_script "$tools/mosaik" <<END
exec "$root/usr/bin/qemu-aarch64-static" -L "$root/usr/aarch64-linux-gnu" \\
  "$CARGO_TARGET_DIR/$target/debug/mosaik" "\$@"
END

CC_aarch64_unknown_linux_gnu=$tools/gcc \
  AR_aarch64_unknown_linux_gnu=ar \
  CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=$tools/gcc \
  build_cli --target $target
isolated bash "$scripts/smoke.sh" "$tools/mosaik" "$MOSAIK_BIN"
