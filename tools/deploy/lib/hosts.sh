# shellcheck shell=bash
# Hosts that boot a minimal Debian with systemd. Host `a` is also `a.example`.

HOSTS=(a b c d)
declare -A inits

start_hosts() {
  local index host
  ip link add lan type bridge
  ip address add 10.9.0.254/24 dev lan
  ip link set lan up
  for index in "${!HOSTS[@]}"; do
    echo "10.9.0.$((index + 1)) ${HOSTS[index]}.example ${HOSTS[index]}" >>/etc/hosts
  done
  for index in "${!HOSTS[@]}"; do
    connect_host "${HOSTS[index]}" "10.9.0.$((index + 1))"
    boot_host "${HOSTS[index]}"
  done
  for host in "${HOSTS[@]}"; do
    eventually prints '^(running|degraded)$' in_host "$host" systemctl is-system-running
  done
}

connect_host() {
  ip netns add "$1"
  ip link add "to-$1" type veth peer name eth0 netns "$1"
  ip link set "to-$1" master lan up
  ip -n "$1" address add "$2/24" dev eth0
  ip -n "$1" link set eth0 up
  ip -n "$1" link set lo up
}

boot_host() {
  local dir=/var/lib/hosts/$1 root
  root=$(root_of "$1")
  mkdir -p "$dir"/{upper,work,root} "/var/log/journal-$1"
  mount -t overlay -o "lowerdir=$PROGRAMS/root,upperdir=$dir/upper,workdir=$dir/work" overlay "$root"
  cp /etc/hosts /etc/resolv.conf "$root/etc"
  echo "$1" >"$root/etc/hostname"
  openssl rand -hex 16 >"$root/etc/machine-id"
  # Debian's timers would update packages and trim disks.
  ln -s /dev/null "$root/etc/systemd/system/timers.target"
  mkdir "/sys/fs/cgroup/systemd/$1"
  (
    echo "$BASHPID" >"/sys/fs/cgroup/systemd/$1/cgroup.procs"
    exec systemd-nspawn --boot --directory "$root" --machine "$1" --network-namespace-path "/run/netns/$1" \
      --register=no --keep-unit --resolv-conf=off --timezone=off --link-journal=no --console=read-only \
      --bind "/var/log/journal-$1:/var/log/journal"
  ) >"/var/log/console-$1.log" 2>&1 &
  eventually pgrep --parent $! --exact systemd
  inits[$1]=$(pgrep --parent $! --exact systemd)
}

root_of() {
  echo "/var/lib/hosts/$1/root"
}

# in_host HOST COMMAND...: runs a command as root.
in_host() {
  nsenter --all --target "${inits[$1]}" \
    env -i -C /root PATH=/usr/local/bin:/usr/sbin:/usr/bin HOME=/root "${@:2}"
}

# Stops a host at once, as a power failure does.
power_off() {
  kill -KILL "${inits[$1]}"
  ip link set "to-$1" down
}
