# shellcheck shell=bash
# Steps, failures and waits.

# This timeout only detects a hang.
TIMEOUT=$(awk "BEGIN { print int(300 * $TIME_FACTOR) }")

step() {
  printf '\n=== %s (at %d s)\n' "$1" $SECONDS
}

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

# Repeats a command until it succeeds.
eventually() {
  local deadline=$((SECONDS + TIMEOUT)) output
  until output=$("$@" 2>&1); do
    ((SECONDS < deadline)) || fail "\`$*\` did not succeed within $TIMEOUT s: $output"
    sleep 1
  done
}

# prints PATTERN COMMAND...: succeeds if the command's output has a line that matches.
prints() {
  local output
  output=$("${@:2}" 2>&1) || true
  grep -E -- "$1" <<<"$output" >/dev/null || { echo "$output" >&2; return 1; }
}

# daemon PROGRAM ARGUMENT...: runs a program until the sandbox ends.
daemon() {
  "$@" >"/var/log/${1##*/}.log" 2>&1 &
}
