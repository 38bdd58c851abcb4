#!/usr/bin/env bash
# `cargo xtask wine`: builds the CLI for x86_64-pc-windows-msvc, and runs the smoke test under Wine.
# Afterwards, target/platforms/wine/mosaik runs that build.
source "$(dirname "$0")/common.sh"
target=x86_64-pc-windows-msvc
mingw=$tools/mingw
root=$tools/root

# Microsoft's SDK is not redistributable, so rust-lld links against MinGW's libraries.
install_compiler() {
  unpack "$mingw" bookworm only \
    gcc-mingw-w64-x86-64-win32 binutils-mingw-w64-x86-64 mingw-w64-x86-64-dev mingw-w64-common
  local from=$mingw/usr/x86_64-w64-mingw32/lib lib=$tools/lib name
  mkdir -p "$lib"
  for name in advapi32 bcrypt cfgmgr32 dbghelp gdi32 iphlpapi kernel32 msimg32 msvcrt ntdll ole32 \
    opengl32 shell32 synchronization user32 userenv winspool ws2_32; do
    ln -sf "$from/lib$name.a" "$lib/$name.lib"
  done
  # The symbols that Rust expects from Microsoft's C runtime, and that MinGW lacks.
  echo '!<arch>' >"$lib/legacy_stdio_definitions.lib"
  printf '%s\n' 'LIBRARY vcruntime140.dll' EXPORTS __CxxFrameHandler3 _CxxThrowException >"$lib/vc.def"
  "$LLD" -flavor link "/def:$lib/vc.def" /machine:x64 "/out:$lib/vc.lib"
  "$mingw/usr/bin/x86_64-w64-mingw32-as" -o "$lib/symbols.o" <<'END'
.text
.globl __chkstk
__chkstk: jmp ___chkstk_ms
.data
.globl "??_7type_info@@6B@", _fltused
"??_7type_info@@6B@": .quad 0
_fltused: .long 0x9875
END
  write_script "$tools/lld-link" <<END
[ "\$1" != -flavor ] || shift 2
case "\$*" in
  */DLL*) set -- "\$@" /entry:DllMainCRTStartup "$from/dllcrt2.o" ;;
  *) set -- "\$@" /entry:mainCRTStartup "$from/crt2.o" ;;
esac
exec "$LLD" -flavor link "\$@" -lldmingw /debug:none /subsystem:console "/libpath:$lib" \\
  /alternatename:__image_base__=__ImageBase "$lib/symbols.o" vc.lib "$from/libmingw32.a" \\
  "$from/libmingwex.a" "$mingw/usr/lib/gcc/x86_64-w64-mingw32/12-win32/libgcc.a"
END
  write_script "$tools/lld-lib" <<<"exec \"$LLD\" -flavor link /lib \"\$@\""
}

# Wine lacks IPV6_V6ONLY on IPv4 sockets, and the options that report ECN. A copy of quinn-udp
# ignores those errors. It is a `paths` override of this build, so Cargo.lock does not change.
patch_quinn_udp() {
  local manifest copy=$tools/quinn-udp
  manifest=$(cargo metadata --locked --format-version 1 --filter-platform $target |
    grep -o '"[^"]*/quinn-udp-[^"/]*/Cargo.toml"' | tr -d '"')
  cmp -s "$manifest" "$copy/Cargo.toml" && return
  rm -rf "$copy" "$copy.new"
  cp -r "$(dirname "$manifest")" "$copy.new"
  sed -i -e '/IPV6_V6ONLY/,/result != 0/ s/if rc == -1 {/if rc == -1 \&\& is_ipv6 {/' \
    -e '/_RECVECN,$/,/)?;/ s/)?;/).ok();/' "$copy.new/src/windows.rs"
  mv "$copy.new" "$copy"
}

# Rust's standard library needs a newer Wine than that of Debian 12, so Wine has a root of its own.
install_wine() {
  unpack "$root" trixie all wine wine64 dash coreutils
  mkdir -p "$root"/{dev,proc,tmp,root}
  for name in bin lib lib64; do ln -sfn "usr/$name" "$root/$name"; done
  # As libwine's installation script does: Wine needs MinGW's zlib, marked as one of its own DLLs.
  local zlib=$root/usr/lib/x86_64-linux-gnu/wine/x86_64-windows/zlib1.dll
  cp "$root/usr/x86_64-w64-mingw32/lib/zlib1.dll" "$zlib"
  { printf 'Wine builtin DLL'; head -c 16 /dev/zero; } | dd "of=$zlib" bs=1 seek=64 conv=notrunc status=none
  write_script "$tools/mosaik" <<<"exec sh \"$scripts/run-wine.sh\" \"$root\" /mosaik.exe \"\$@\""
}

install_compiler
patch_quinn_udp
CC_x86_64_pc_windows_msvc=$mingw/usr/bin/x86_64-w64-mingw32-gcc-win32 \
  AR_x86_64_pc_windows_msvc=$tools/lld-lib \
  CARGO_TARGET_X86_64_PC_WINDOWS_MSVC_LINKER=$tools/lld-link \
  build_cli --target $target --config "paths=['$tools/quinn-udp']"
install_wine
cp "$CARGO_TARGET_DIR/$target/debug/mosaik.exe" "$root/"
isolated bash "$scripts/smoke.sh" "$tools/mosaik" "$MOSAIK_BIN"
