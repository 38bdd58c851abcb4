#!/usr/bin/env bash
# scenarios.sh NAME: one scenario with real libtorrent nodes (REACH-22, REACH-23, REACH-35). run.sh starts it in
# empty namespaces. A bridge there is the internet, 198.18.0.0/15, to which hosts and the routers of sites connect.
set -euo pipefail
[ "$(ip -o link show up | wc -l)" = 1 ] || { echo "start this with run.sh"; exit 1; }
swarm=(python3 -u "$(dirname "$0")/swarm.py")
mosaik=$MOSAIK_BIN
unset "${!MOSAIK_@}"
export MOSAIK_DHT=198.18.240.1:6881 MOSAIK_SECRET_FILE=secret MOSAIK_MDNS=off MOSAIK_PORT_MAPPING=off
declare -A pids

# attach HOST NAMESPACE ADDRESS GATEWAY: creates a host on the bridge of a namespace.
attach() {
  ip netns add "$1"
  ip -n "$2" link add "to-$1" up master bridge0 type veth peer name uplink netns "$1"
  ip -n "$1" link set lo up
  ip -n "$1" link set uplink up
  ip -n "$1" address add "$3" dev uplink
  ip -n "$1" route add default via "$4" dev uplink onlink
}
public_host() { attach "$1" internet "$2/15" 198.18.0.1; }
# private_host HOST ROUTER NUMBER: sends everything through the router, because all namespaces share a small ARP table.
private_host() { attach "$1" "$2" "192.168.0.$3/32" 192.168.0.254; }

# router NAME ADDRESS [RULE]: a NAT that admits nothing unsolicited, except by a rule that forwards a port.
router() {
  public_host "$1" "$2"
  ip -n "$1" link add bridge0 up type bridge
  ip -n "$1" address add 192.168.0.254/24 dev bridge0
  on "$1" sh -c 'cd /proc/sys/net/ipv4; echo 1 >ip_forward; echo 0 | tee conf/*/send_redirects >/dev/null'
  on "$1" nft "table ip router {
    chain own { type filter hook input priority 0; policy drop; }
    chain inward { type nat hook prerouting priority -100; ${3:-}; }
    chain outward { type nat hook postrouting priority 100; oifname uplink masquerade; }
  }"
}

renumber() {
  ip -n "$1" -4 address flush dev uplink
  ip -n "$1" address add "$2/15" dev uplink
  ip -n "$1" route replace default via 198.18.0.1
}

on() { MOSAIK_RUNTIME_DIR=$PWD/$1.run nsenter "--net=/run/netns/$1" "${@:2}"; }
spawn() {
  MOSAIK_RUNTIME_DIR=$PWD/$1.run nsenter "--net=/run/netns/$1" "${@:2}" >"$1.log" 2>&1 &
  pids[$1]=$!
}
crash() { kill -KILL "${pids[$1]}" && { wait "${pids[$1]}" || true; } 2>/dev/null; }
node() { spawn "$1" "$mosaik" node --network mosaik --key "$1.key" "${@:2}"; }

# expect WHAT COMMAND...: the command must succeed within two minutes.
expect() {
  local began=$SECONDS
  until "${@:2}" >last.log 2>&1; do
    ((SECONDS - began < 120 * ${TIME_FACTOR:-1})) || { echo "timed out: $1"; exit 1; }
    sleep 1
  done
  echo "$1 after $((SECONDS - began)) s"
}
has_peers() { grep -E 'joined|left' "$1.log" | tail -1 | grep -q "\b$2 peer"; }
is_announced() { grep -qF "announced $1 " swarm.log; }
# Waits until the quick lookups that follow a start are over.
settle() { sleep 60; }

start_swarm() {
  spawn swarm "${swarm[@]}" serve
  expect "the DHT runs" grep -q serving swarm.log
}
start_hub() {
  public_host hub 198.19.200.1
  node hub
  expect "the hub is announced" is_announced 198.19.200.1
}
# start_site COUNT: hosts behind one address start together.
start_site() {
  router site 198.18.1.1
  for number in $(seq "$1"); do private_host "pc$number" site "$number"; done
  for number in $(seq "$1"); do node "pc$number"; done
}

scenario_unreachable_addresses() {
  start_hub
  router crowd 198.19.0.1
  for ip in 198.19.{1..150}.1; do ip -n crowd address add "$ip/15" dev uplink; done
  on crowd nft 'add rule ip router own udp sport 6881 accept; flush chain ip router outward'
  on crowd "${swarm[@]}" announce "$(awk '/^announced/ { print $3; exit }' swarm.log)" 198.19.{1..150}.1
  (($(grep ^announced swarm.log | sort -u | wc -l) > 128))
  start_site 1
  expect "a newcomer finds the hub among 150 dead addresses" has_peers hub 1
}

scenario_moved_relay() {
  start_hub
  start_site 3
  expect "the site joins" has_peers hub 3
  settle
  crash hub
  renumber hub 198.19.201.1
  node hub
  expect "the site finds the moved hub" has_peers hub 3
}

# The server keeps a link within its LAN, so nothing but the DHT tells it of the change.
scenario_renumbered_router() {
  router home 198.19.1.1 'iifname uplink udp dport 4400 dnat to 192.168.0.101'
  private_host server home 101
  private_host desktop home 102
  node server
  MOSAIK_DHT='' node desktop --listen 4500 --bootstrap 192.168.0.101
  start_site 1
  expect "all join" has_peers pc1 2
  settle
  renumber home 198.19.2.1
  expect "the server is reached at its new address" grep -qF 'reached this node at 198.19.2.1' server.log
}

scenario_site_after_hub() {
  start_hub
  start_site 32
  expect "the site joins" has_peers hub 32
  settle
}

scenario_site_before_hub() {
  start_site 20
  settle
  start_hub
  expect "the site joins" has_peers hub 20
}

scenario_restarted_dht() {
  start_hub
  settle
  crash swarm
  start_swarm
  expect "the hub is announced again" is_announced 198.19.200.1
}

scenario_commands() {
  public_host member 198.19.1.1
  public_host client 198.18.1.1
  spawn member "$mosaik" serve data
  expect "a command finds the member" on client "$mosaik" create map stock
  for count in {1..20}; do on client "$mosaik" put stock pears "$count" >/dev/null; done
  [ "$(on client "$mosaik" get stock pears)" = 20 ]
  if is_announced 198.18.1.1; then echo "a command has announced itself" && exit 1; fi
}

scenario_key_alone() {
  # Drops `get_peers`, in which "9:info" follows the sender's id, so only records remain.
  on swarm nft 'table ip swarm { chain own { type filter hook input priority 0; ip saddr != 198.18.240.0/20 udp dport 6881 @th,320,48 0x393a696e666f drop; }; }'
  public_host hub 198.19.200.1
  router site 198.18.1.1
  private_host laptop site 1
  "$mosaik" key generate hub.key >/dev/null 2>&1
  node hub
  node laptop --bootstrap "$("$mosaik" key id hub.key)"
  expect "the hub is found by its key" has_peers hub 1
  settle
  crash hub
  renumber hub 198.19.201.1
  node hub
  expect "it is found at its new address" has_peers hub 1
}

scenario_ban_is_logged() {
  public_host noisy 198.18.1.1
  on noisy "${swarm[@]}" exceed-limit
  expect "libtorrent reports the ban" grep -q BANNING swarm.log
  node noisy
  expect "the node names it" grep -q 'probably banned' noisy.log
  exit
}

mount -t tmpfs tmpfs /run
ip netns add internet
ip -n internet link add bridge0 up type bridge
ip -n internet address add 198.18.0.1/15 dev bridge0
public_host swarm 198.18.240.1
for ip in 198.18.{241..249}.1; do ip -n swarm address add "$ip/15" dev uplink; done
"$mosaik" secret generate secret 2>/dev/null
start_swarm
"scenario_$1"
! grep BANNING swarm.log
