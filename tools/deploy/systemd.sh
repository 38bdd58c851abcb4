# shellcheck shell=bash source-path=SCRIPTDIR disable=SC2016
# "A cluster without Rust" on hosts that have only the release archive. Then the procedures of
# "Deploying a service" and the runbook under systemd, under load. sandbox.sh runs this.
set -euo pipefail
source "$SCRIPTS/lib/checks.sh"
source "$SCRIPTS/lib/hosts.sh"
source "$SCRIPTS/lib/load.sh"
source "$SCRIPTS/lib/manual.sh"
source "$SCRIPTS/lib/prometheus.sh"

GUIDE=guides/cluster-without-rust.md
PAGE=operations/deploying-a-service.md
OPERATOR_HOME=/srv/ada
# The default timeout is too short for a busy machine.
UNATTENDED=(MOSAIK_TIMEOUT=60s)

replica_of() {
  in_host "$1" sh -c 'mosaik get load --stale --node "$(mosaik key id /var/lib/mosaik)" \
    --bootstrap localhost --secret-file /etc/mosaik/network.secret'
}

# copy FILE FROM TO...: copies a file between hosts, with its owner and mode.
copy() {
  local host
  for host in "${@:3}"; do cp -p "$(root_of "$2")$1" "$(root_of "$host")$1"; done
}

# Does what the pages ask for in their text.
after_command() {
  case $1 in
    *"> admin.id")
      copy $OPERATOR_HOME/network.secret a b c
      copy $OPERATOR_HOME/admin.id a b c
      ;;
    *"mosaik restore mosaik.backup"*) forget_writes_after_backup ;;
  esac
}

# runbook HEADING [SED_SCRIPT]
runbook() {
  follow operations/runbook.md "$1" "s/\bapp\b/mosaik/; ${2:-}"
}

main_pid() {
  in_host "$1" systemctl show --property MainPID --value "$2"
}

await_voters() {
  eventually prints " $1/$1 " in_host a mosaik groups /var/lib/mosaik
}

# check_reload HOST UNIT: the same process has to run after `systemctl reload`.
check_reload() {
  local pid
  pid=$(main_pid "$1" "$2")
  on "$1" "systemctl reload $2"
  eventually in_host "$1" curl --silent --fail 127.0.0.1:9400/health
  [ "$(main_pid "$1" "$2")" = "$pid" ] || fail "the reload restarted $2"
}

step "Boot four hosts"
start_hosts

step "Install the archive"
for host in "${HOSTS[@]}"; do
  in_host "$host" sh -c '! command -v cargo rustc cc' || fail "$host has a compiler"
  in_host "$host" useradd --create-home --home-dir $OPERATOR_HOME ada
  echo "ada ALL=(ALL) NOPASSWD: ALL" >"$(root_of "$host")/etc/sudoers.d/ada"
  cp "$WORK"/mosaik-*.tar.gz* "$(root_of "$host")$OPERATOR_HOME"
  open_shell "$host" in_host "$host" setpriv --reuid ada --regid ada --init-groups \
    env -C $OPERATOR_HOME HOME=$OPERATOR_HOME "${UNATTENDED[@]}"
done
EVERY_HOST=("${HOSTS[@]}")
follow $GUIDE "Install"
on a '(cd mosaik-*/ && sha256sum --check --quiet SHA256SUMS && source completions/mosaik.bash && grep -q "^.TH" man/mosaik.1)'

step "A cluster without Rust"
EVERY_HOST=(a)
follow $GUIDE "Start one member"
EVERY_HOST=(a b c)
code_of guides/http.md "A queue worker in Python" python >"$(root_of b)$OPERATOR_HOME/worker.py"
for heading in "Run three hosts" "Run a worker and a locked job" "Lose a host" "Back up and restore"; do
  follow $GUIDE "$heading"
done
for host in a b c; do on "$host" 'kill $(jobs -p); wait'; done

step "Run a seed node"
mosaik secret generate /tmp/network.secret
unpacked=$OPERATOR_HOME/$(basename "$WORK"/mosaik-*.tar.gz .tar.gz)
for host in "${HOSTS[@]}"; do
  install -m 600 /tmp/network.secret "$(root_of "$host")$unpacked"
  open_shell "$host" in_host "$host" env DATA=/var/lib/mosaik "${UNATTENDED[@]}"
  on "$host" "cd $unpacked"
done
EVERY_HOST=(d)
on d 'sed -i "s/^MOSAIK_SECRET=/&$(cat network.secret)/; s/^#MOSAIK_METRICS/MOSAIK_METRICS/" deploy/node.env'
follow operations/seed-nodes.md "With systemd"
eventually in_host d curl --silent --fail 127.0.0.1:9400/ready
check_reload d mosaik-node
on d "systemctl disable --now mosaik-node"

step "First start"
EVERY_HOST=(a b c)
follow $PAGE "Install the unit"
follow $PAGE "Check the hosts"
start_load --bootstrap a.example,b.example,c.example --secret-file /tmp/network.secret
check_writes a b c

step "Reload"
check_reload a mosaik

step "Update, with settings for HTTP and Prometheus"
for host in a b c; do
  on "$host" "sed -i -E 's/^#(MOSAIK_SERVE_HTTP)/\1/; s/127.0.0.1:9400/0.0.0.0:9400/' /etc/mosaik/mosaik.env"
  EVERY_HOST=("$host")
  follow $PAGE "Update the hosts"
done
on a 'curl -sS --fail -H "Authorization: Bearer $(cat /var/lib/mosaik-http/token)" 127.0.0.1:4480/v1/stock/get -d "{\"key\":\"apples\"}"'
check_scrapes 'job="mosaik-hosts"' '/job_name: mosaik$/,$d'
check_writes a b c

step "Update to a binary that cannot start"
on c "install /bin/false /usr/local/bin/mosaik && systemctl restart mosaik"
eventually prints '^[2-9]' in_host c systemctl show --property NRestarts --value mosaik
check_writes a b
on c "install mosaik /usr/local/bin/"
on c 'mosaik groups $DATA --wait redundant --timeout 5m'
check_writes a b c

step "Scale up and down"
EVERY_HOST=(d)
follow $PAGE "Install the unit"
on d 'mosaik groups $DATA --wait online --timeout 5m'
check_writes a b c d
runbook "Scale down"
await_voters 3
check_writes a b c

step "Back up and restore"
mark_backup
runbook "Back up"
copy "$unpacked/mosaik.backup" b a
on a "mosaik drop stock -b localhost --secret-file network.secret"
runbook "Restore"
on c "mosaik get stock apples -b localhost --secret-file network.secret" '{"cents":120,"count":3}'
await_voters 3
check_writes a b c

step "Lose a host with its disk"
on a "LOST=$(in_host c mosaik key id /var/lib/mosaik)"
power_off c
eventually prints unreachable in_host a mosaik members /var/lib/mosaik
check_writes a b
runbook "Replace a host"
await_voters 3
check_writes a b d

step "Passed"
