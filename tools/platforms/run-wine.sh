#!/bin/sh
# run-wine.sh ROOT PROGRAM [ARGUMENT...]
# Becomes a Windows program that runs under the Wine in ROOT, and sees the host's temporary directory
# on drive Z. Needs root, which may be that of a user namespace.
set -eu
PATH=$PATH:/usr/sbin:/sbin
if [ "$1" != --unshared ]; then
  exec unshare --mount sh "$0" --unshared "$@"
fi
root=$2
shift 2
for dir in /dev /proc "${TMPDIR:-/tmp}"; do
  mkdir -p "$root$dir"
  mount --rbind "$dir" "$root$dir"
done
# Debian's Wine aborts if TMPDIR is set.
unset TMPDIR
export HOME=/root WINEPREFIX="${WINEPREFIX:-/root/prefix}" WINEDEBUG="${WINEDEBUG:--all}" LC_ALL=C.UTF-8
export WINEDLLOVERRIDES='mscoree,mshtml,winemenubuilder.exe,winedbg.exe='
# A persistent server saves seconds for each command. It ends with the caller's PID namespace.
# Its first program starts services that would keep the caller's pipes open.
exec chroot "$root" /bin/sh -c '
  cd "$0"
  mkdir -p "$WINEPREFIX"
  { /usr/lib/wine/wineserver64 -p600 && /usr/lib/wine/wine64 cmd /c exit; } </dev/null >/dev/null 2>&1
  exec /usr/lib/wine/wine64 "$@"' "$PWD" "$@"
