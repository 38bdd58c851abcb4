# shellcheck shell=bash
# A client that keeps writing new keys, and the check that the members have every acknowledged one.
# A suite defines `replica_of MEMBER`, which prints a member's own copy of the map `load`.

ACKNOWLEDGED=/var/log/acknowledged
UNACKNOWLEDGED=/var/log/unacknowledged

# start_load CONNECTION_OPTION...
start_load() {
  touch $ACKNOWLEDGED $UNACKNOWLEDGED
  export MOSAIK_MDNS=off MOSAIK_PORT_MAPPING=off
  eventually mosaik create map load "$@"
  daemon mosaik http --token-file /tmp/load.token "$@"
  eventually curl --silent --fail 127.0.0.1:4480/health
  python3 "$SCRIPTS/write_keys.py" /tmp/load.token >>$ACKNOWLEDGED 2>>$UNACKNOWLEDGED &
}

count_acknowledged() {
  wc -l <$ACKNOWLEDGED
}

has_acknowledged() {
  (($(count_acknowledged) >= $1)) || { tail -n 1 $UNACKNOWLEDGED; return 1; }
}

# Waits until the cluster has accepted more writes.
await_writes() {
  eventually has_acknowledged $(($(count_acknowledged) + 50))
}

# Writes that are acknowledged between these two calls may be lost. The second needs a stopped cluster.
mark_backup() {
  backed_up=$(count_acknowledged)
}

forget_writes_after_backup() {
  truncate --size "$(head -n "$backed_up" $ACKNOWLEDGED | wc -c)" $ACKNOWLEDGED
}

has_expected_writes() {
  local missing
  replica_of "$1" | jq -r 'select(.key == (.value | tostring)) | .key' | sort >/tmp/stored || return
  missing=$(comm -23 /tmp/expected /tmp/stored)
  [ -z "$missing" ] || { echo "$1 lacks the acknowledged keys ${missing//$'\n'/ }"; return 1; }
}

# check_writes MEMBER...: the cluster accepts writes, and each member gets all that were acknowledged.
check_writes() {
  local member
  await_writes
  sort $ACKNOWLEDGED >/tmp/expected
  for member in "$@"; do eventually has_expected_writes "$member"; done
  echo "$* have all $(wc -l </tmp/expected) acknowledged writes; $(wc -l <$UNACKNOWLEDGED) writes have failed so far"
}
