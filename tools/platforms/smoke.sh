#!/usr/bin/env bash
# smoke.sh FOREIGN NATIVE: runs the README's commands, administration, a mixed cluster and a full member.
# FOREIGN runs the CLI of another platform, and NATIVE is that of this host. Start it in new network
# and PID namespaces: its ports are fixed, and it leaves the members to end with the namespace.
set -euo pipefail
foreign=$1 native=$2
work=$(mktemp -d)
cd "$work"
exec </dev/null
unset "${!MOSAIK_@}" XDG_RUNTIME_DIR XDG_STATE_HOME
export MOSAIK_MDNS=off MOSAIK_PORT_MAPPING=off HOME=$work TMPDIR=$work WINEPREFIX=$work/wine
export MOSAIK_TIMEOUT=2m
# Linux processes would otherwise prefer the host's /run/user.
export XDG_RUNTIME_DIR=$work
declare -A members

finish() {
  local code=$?
  [ "$code" = 0 ] || tail -n 30 ./*.log
  kill -9 "${members[@]}" 2>/dev/null || true
  rm -rf "$work"
  exit "$code"
}
trap finish EXIT

step() { printf '\n# %s (%d s)\n' "$1" "$SECONDS"; }

# expect TEXT COMMAND...: the command succeeds, and prints the text.
expect() {
  local text=$1 output code=0
  shift
  output=$("$@" 2>&1) || code=$?
  printf '$ %s\n%s\n' "${*:2}" "$output"
  [ "$code" = 0 ] && [[ $output == *"$text"* ]] || { echo "expected success and: $text"; return 1; }
}

# refuse TEXT COMMAND...: the command fails, and prints the text.
refuse() {
  local text=$1 output code=0
  shift
  output=$("$@" 2>&1) || code=$?
  printf '$ %s\n%s\n' "${*:2}" "$output"
  [ "$code" != 0 ] && [[ $output == *"$text"* ]] || { echo "expected a failure and: $text"; return 1; }
}

# serve CLI DIR OPTION...: starts a member, and waits until its node runs.
serve() {
  "$1" serve "${@:2}" >"$2.log" 2>&1 &
  members[$2]=$!
  until grep -qs 'is online' "$2.log"; do
    kill -0 "${members[$2]}"
    sleep 0.2
  done
}

crash() {
  for name; do
    kill -9 "${members[$name]}"
    wait "${members[$name]}" 2>/dev/null || true
    rm "$name.log"
    unset "members[$name]"
  done
}

# await STATE CLI DIR
await() { expect data "$2" groups "$3" --wait "$1" --timeout 3m; }

step "The README's commands, without any option"
expect mosaik "$foreign" --version
serve "$foreign" a
expect '{"created":true}' "$foreign" create map stock
expect '' "$foreign" put stock pears 90
expect 90 "$foreign" get stock pears
refuse 'already running' "$foreign" serve a

step "Administration of the running member"
await online "$foreign" a
expect leader "$foreign" members a
expect '' "$foreign" compact a --timeout 2m
expect '' "$foreign" backup a a.backup --timeout 2m

step "A second member on the host joins the first"
serve "$foreign" b
await online "$foreign" b
expect "$("$foreign" key id a | cut -c1-8)" "$foreign" members b
expect '' "$foreign" retire b --yes --timeout 2m

step "Killed members are not found, and keep their data"
crash a b
refuse 'No node of this user is running' "$foreign" get stock pears --timeout 5s
serve "$foreign" a
expect 90 "$foreign" get stock pears
crash a

step "A runtime directory that other users can write to is refused"
mkdir -m 777 shared
MOSAIK_RUNTIME_DIR=$work/shared serve "$foreign" a
until grep -q 'writable by other users' a.log; do sleep 0.2; done
[ -z "$(ls shared)" ]
crash a

step "Its backup starts a cluster of both platforms"
expect '' "$native" restore a.backup x --yes
# The platforms may have different runtime directories, so their nodes need a secret.
"$native" secret generate network.secret
export MOSAIK_SECRET_FILE=network.secret
export MOSAIK_BOOTSTRAP=127.0.0.1:4401,127.0.0.1:4402,127.0.0.1:4403
serve "$native" x --listen 127.0.0.1:4401
await online "$native" x
serve "$native" y --listen 127.0.0.1:4402
serve "$foreign" z --listen 127.0.0.1:4403
await redundant "$foreign" z
expect 90 "$foreign" get stock pears

step "The foreign member is part of the quorum, before and after it is killed"
crash x
expect '' "$native" put stock plums 7
crash z
# Wine's server closes the sockets of a killed process a moment later.
while [ -n "$(ss -Hltun 'sport = :4403')" ]; do sleep 0.2; done
serve "$foreign" z --listen 127.0.0.1:4403
expect '' "$foreign" put stock figs 12
expect 7 "$foreign" get stock plums
expect 12 "$native" get stock figs

step "It restores a backup of the native member"
expect '' "$native" backup y y.backup --timeout 2m
crash y z
unset MOSAIK_BOOTSTRAP
expect '' "$foreign" restore y.backup c --yes
serve "$foreign" c
expect 12 "$foreign" get stock figs

step "A member finds a memory limit, and a full one accepts writes again after a removal"
expect 'the memory limit is' grep -E 'the memory limit is [1-9][0-9]* MiB' c.log
# The emulator's own memory counts too.
idle=$(awk '/^RssAnon:/ { print $2 }' "/proc/${members[c]}/status")
crash c
serve "$foreign" m --listen 127.0.0.1:4404 --memory-limit "$((idle / 1024 + 32))MiB"
export MOSAIK_BOOTSTRAP=127.0.0.1:4404
expect '' "$native" create map bulk
printf '"%200000s"' x >value
# A refused write is repeated until its timeout.
fill() {
  for key in {1..400}; do "$native" put bulk "$key" --timeout 15s <value >/dev/null || return; done
}
refuse 'no memory' fill
# A member that only estimates its use logs none.
expect 'used=' grep 'close to its memory limit' m.log
expect '' "$native" clear bulk
expect '' "$native" put bulk more <value
step Passed
