//! Tests the DHT and port mapping in an isolated network of namespaces.

use std::{
    env, fs,
    net::SocketAddr,
    process::Command,
    time::{Duration, Instant},
};

use mosaik::{
    PeerId, SecretKey,
    driver::{Launch, Network, NetworkBuilder},
};
use mosaik_sim::{nat::Nat, netns::Internet};
use mosaik_testkit::{Process, RuntimeDir};
use serde::{Deserialize, Serialize};

use crate::support::child_role;

/// The port of every node, each in a namespace of its own.
const PORT: u16 = 4400;
/// The settings for two network secrets.
const SECRETS: [&str; 2] = ["secret=h4Kq0v9ZpX2mWc7tRb1LsE8d", "secret=Tz6yB3nJf8UaQ1xGk5Ve0MrC"];

/// A node's view of itself, which it prints whenever it changes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct State {
    links: Vec<PeerId>,
    open: Option<bool>,
    mapped: Option<SocketAddr>,
}

fn key(host: u8) -> SecretKey {
    SecretKey::from([host; 32])
}

async fn start<L: Launch>(builder: NetworkBuilder<L>, host: u8, settings: &[&str]) -> Network {
    let mut builder =
        builder.with_secret_key(key(host)).with_addresses(SocketAddr::from(([0; 4], PORT)));
    for setting in settings {
        builder = match setting.split_once('=').expect("a setting") {
            ("network", name) => builder.with_network_id(name),
            ("secret", secret) => builder.with_secret(secret),
            ("search", _) => builder
                .with_discovery(mosaik::discovery::Config::builder().with_local_discovery(true)),
            ("seed", seed) => builder.with_bootstrap(seed),
            ("map", wanted) => builder.with_port_mapping(wanted == "true"),
            #[cfg(feature = "dht")]
            ("dht", node) => builder.with_dht(mosaik::Dht::at([node])),
            _ => panic!("{setting}"),
        };
    }
    (*builder.build().await.expect("starts")).clone()
}

/// The entry point of the child processes. It runs either twenty DHT nodes, or a mosaik node (on
/// smol on alternate hosts) that shuts down on any input line.
#[test]
fn role() {
    child_role::run(|runtime, words, told| {
        #[cfg(feature = "dht")]
        if let [_, "twenty", ip] = words {
            let dht = mosaik::driver::book::mainline::Testnet::builder(20)
                .bind_address(ip.parse().expect("an address"))
                .build()
                .expect("sockets");
            child_role::say("dht", &dht.bootstrap[0]);
            return told.iter().for_each(drop);
        }
        tracing_subscriber::fmt().with_writer(std::io::stderr).init();
        let host: u8 = words[0].parse().expect("a host");
        let node = match host % 2 {
            0 => runtime.block_on(start(mosaik::Network::builder("ours"), host, &words[1..])),
            _ => smol::block_on(start(
                mosaik_driver_smol::Network::builder("ours"),
                host,
                &words[1..],
            )),
        };
        let mut before = None;
        while told.recv_timeout(Duration::from_millis(50)).is_err() {
            let reach = node.reachability();
            let state = State {
                links: reach.links.into_keys().collect(),
                open: reach.open,
                mapped: reach.mapped,
            };
            if before.replace(state.clone()).as_ref() != Some(&state) {
                child_role::say("state", state);
            }
        }
        smol::block_on(node.shutdown());
        std::process::exit(0);
    });
}

pub(super) struct Lab {
    pub(super) internet: Internet,
    dir: RuntimeDir,
}

impl Lab {
    pub(super) fn new(hosts: &[Option<Nat>]) -> Option<Self> {
        // miniupnpd rejects a reserved address as its external address.
        let made = Internet::unreserved().and_then(|mut internet| {
            hosts.iter().try_for_each(|nat| internet.add(nat.map(Into::into)).map(drop))?;
            Ok(Self { internet, dir: RuntimeDir::new() })
        });
        made.inspect_err(|reason| {
            mosaik_testkit::skip(format!("needs root, iproute2 and nftables: {reason}"))
        })
        .ok()
    }

    fn with_miniupnpd(hosts: &[Option<Nat>]) -> Option<Self> {
        let lab = Self::new(hosts)?;
        let found = lab
            .internet
            .command(0, "miniupnpd")
            .arg("--version")
            .output()
            .is_ok_and(|it| it.status.success());
        if !found {
            mosaik_testkit::skip("needs miniupnpd for nftables");
        }
        found.then_some(lab)
    }

    fn command(&self, host: u8, settings: &str) -> Command {
        let program = env::current_exe().expect("the test binary has a path");
        let (command, role) = (self.internet.command(host, program), format!("{host} {settings}"));
        let mut command = child_role::configure(command, module_path!(), role.trim());
        // The only gateways within reach are those of this test.
        command
            .env("MOSAIK_RUNTIME_DIR", self.dir.path().join(host.to_string()))
            .env_remove("MOSAIK_PORT_MAPPING");
        command
    }

    fn start(&self, host: u8, settings: &str) -> Process {
        Process::start(&format!("host {host}"), &mut self.command(host, settings))
    }

    /// Runs `nft` on the gateway of a host, or on a host that has none.
    fn nft(&self, host: u8, script: &str) -> String {
        let output = self
            .internet
            .gateway_command(host, "nft")
            .arg(script)
            .output()
            .expect("the process runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Starts miniupnpd on a host's gateway, with this firewall rule.
    fn miniupnpd(&self, host: u8, rule: &str) -> Process {
        self.nft(
            host,
            &format!(
                "table inet filter {{
                chain miniupnpd {{ }}
                chain prerouting_miniupnpd {{ }}
                chain postrouting_miniupnpd {{ }}
                chain pre {{ type nat hook prerouting priority -101; jump prerouting_miniupnpd; }}
                chain own {{ type filter hook input priority 0; {rule}; }}
            }}"
            ),
        );
        let file = |ending: &str| self.dir.path().join(format!("gateway{host}.{ending}"));
        let config = format!(
            "ext_ifname=wan\next_ip={}\nlistening_ip=lan\nenable_natpmp=yes\nenable_upnp=yes\nipv6_disable=yes\n",
            self.internet.addr(host)
        );
        fs::create_dir_all(self.dir.path())
            .and_then(|()| fs::write(file("conf"), config))
            .expect("written");
        let mut command = self.internet.gateway_command(host, "miniupnpd");
        let daemon = Process::start(
            "miniupnpd",
            command.args(["-d", "-f"]).arg(file("conf")).arg("-P").arg(file("pid")),
        );
        daemon.wait_for_log("Listening for NAT-PMP");
        daemon
    }

    fn forwards(&self, host: u8) -> bool {
        self.nft(host, "list chain inet filter prerouting_miniupnpd").contains("dnat")
    }
}

fn until(node: &Process, what: &str, holds: impl Fn(&State) -> bool) -> State {
    node.find(what, |lines| {
        let latest = lines.iter().rev().find_map(|line| line.strip_prefix("state: "))?;
        serde_json::from_str(latest).ok().filter(&holds)
    })
}

/// REACH-24: a node with a secret finds itself unreachable, maps a port, becomes reachable,
/// and deletes the mapping at shutdown. `rule` blocks the other protocols, and the gateway must log
/// `request`.
fn a_port_is_mapped(rule: &str, request: &str) {
    let Some(lab) = Lab::with_miniupnpd(&[None, Some(Nat::Port), Some(Nat::Symmetric)]) else {
        return;
    };
    let (_seed, began) = (lab.start(0, SECRETS[0]), Instant::now());
    let seed = format!("{} seed={}:{PORT}", SECRETS[0], lab.internet.addr(0));
    let homes = [1, 2].map(|host| (host, lab.miniupnpd(host, rule), lab.start(host, &seed)));
    for (host, daemon, mut node) in homes {
        let state = until(&node, "a peer's check", |state| state.open == Some(true));
        println!("{request}: open after {:?}", began.elapsed());
        assert_eq!(state.mapped.map(|addr| addr.ip()), Some(lab.internet.addr(host).into()));
        daemon.wait_for_log(request);
        assert!(lab.forwards(host));
        node.say("end");
        assert!(node.exited().success() && !lab.forwards(host));
    }
}

#[test]
fn a_port_is_mapped_by_pcp() {
    a_port_is_mapped("udp dport 5351 @th,64,8 0 drop; meta l4proto tcp drop", "PCP MAP");
}

#[test]
fn a_port_is_mapped_by_nat_pmp() {
    a_port_is_mapped(
        "udp dport 5351 @th,64,8 2 drop; meta l4proto tcp drop",
        "NAT-PMP port mapping request",
    );
}

#[cfg(feature = "upnp")]
#[test]
fn a_port_is_mapped_by_upnp() {
    a_port_is_mapped("udp dport 5351 reject", "AddPortMapping");
}

#[test]
fn port_mapping_can_be_forced_or_disabled() {
    let Some(lab) = Lab::with_miniupnpd(&[Some(Nat::Port); 3]) else { return };
    let _daemons = [0, 1, 2]
        .map(|host| lab.miniupnpd(host, "ip saddr 192.168.1.2 udp dport { 1900, 5351 } counter"));
    let first = lab.start(0, "map=true");
    let seed = until(&first, "a mapping", |state| state.mapped.is_some()).mapped.expect("mapped");
    let by_program = lab.start(1, &format!("map=false seed={seed}"));
    let by_variable = Process::start(
        "host 2",
        lab.command(2, &format!("map=true seed={seed}")).env("MOSAIK_PORT_MAPPING", "Off\n"),
    );
    for (host, mut node) in [(1, by_program), (2, by_variable)] {
        until(&node, "a failed check", |state| state.open == Some(false));
        node.say("end");
        node.exited();
        assert!(lab.nft(host, "list chain inet filter own").contains("packets 0 "));
    }
}

/// REACH-24: an open node maps a port only if that is enabled explicitly, and otherwise says how.
#[test]
fn an_open_network_maps_no_port_by_default() {
    let Some(lab) = Lab::with_miniupnpd(&[Some(Nat::Port); 2]) else { return };
    let _daemons = [0, 1]
        .map(|host| lab.miniupnpd(host, "ip saddr 192.168.1.2 udp dport { 1900, 5351 } counter"));
    let first = Process::start("host 0", lab.command(0, "").env("MOSAIK_PORT_MAPPING", "on"));
    let seed = until(&first, "a mapping", |state| state.mapped.is_some()).mapped.expect("mapped");
    let mut node = lab.start(1, &format!("seed={seed}"));
    node.wait_for_log("with_port_mapping(true)");
    node.say("end");
    node.exited();
    assert!(lab.nft(1, "list chain inet filter own").contains("packets 0 "));
}

/// LINK-24: nodes with a secret in common find each other by mDNS. A node that has only the
/// network's name finds none of them, so it is not even refused.
#[test]
fn mdns_names_derive_from_the_secret() {
    let Some(hosts) = crate::support::hosts(3) else { return };
    let start = |host: u8, secrets: &[&str]| {
        let program = env::current_exe().expect("the test binary has a path");
        let role = [&[&*host.to_string(), "search=now"], secrets].concat().join(" ");
        let mut command =
            child_role::configure(hosts.command(host, program), module_path!(), &role);
        let dir = RuntimeDir::new();
        (dir.start(&format!("host {host}"), command.env_remove("MOSAIK_MDNS")), dir)
    };
    let (outsider, _dir) = start(0, &[]);
    until(&outsider, "a state", |_| true);
    let members = [start(1, &SECRETS), start(2, &SECRETS[1..])];
    until(&members[0].0, "the second", |state| state.links == [key(2).public()]);
    assert!(until(&outsider, "a state", |_| true).links.is_empty());
    assert!(!outsider.log().contains("secret mismatch"));
}

/// REACH-20: a node with a seed neither finds its neighbours nor is found, unless mDNS is requested.
#[test]
fn a_node_with_seeds_uses_mdns_only_on_request() {
    let Some(hosts) = crate::support::hosts(3) else { return };
    let start = |host: u8, has_seed: bool, mdns: &str| {
        let program = env::current_exe().expect("the test binary has a path");
        // Nothing listens at the seed's port.
        let seed = if has_seed { format!(" seed={}:9", hosts.addr(host)) } else { String::new() };
        let role = format!("{host} search=now {}{seed}", SECRETS[0]);
        let mut command =
            child_role::configure(hosts.command(host, program), module_path!(), &role);
        let dir = RuntimeDir::new();
        (dir.start(&format!("host {host}"), command.env("MOSAIK_MDNS", mdns)), dir)
    };
    let (apart, _dir) = start(0, true, "");
    until(&apart, "a state", |_| true);
    let others = [start(1, true, "on"), start(2, false, "")];
    until(&others[0].0, "only the seedless node", |state| state.links == [key(2).public()]);
    std::thread::sleep(Duration::from_secs(2));
    assert!(until(&apart, "a state", |_| true).links.is_empty());
}

#[cfg(feature = "dht")]
pub(super) mod dht {
    use super::*;

    /// Starts a DHT on the first host. Returns its process and the setting that points nodes to it.
    pub(crate) fn start_dht(lab: &Lab) -> (Process, String) {
        let process = lab.start(0, &format!("twenty {}", lab.internet.addr(0)));
        let node: String = child_role::answer(&process, "dht");
        (process, format!("dht={node}"))
    }

    /// REACH-22: two nodes find each other by their network name alone. A third is in another
    /// network.
    fn nodes_meet(nats: [Option<Nat>; 2]) {
        let Some(lab) = Lab::new(&[None, nats[0], nats[1], None]) else { return };
        let ((_dht, dht), began) = (start_dht(&lab), Instant::now());
        let (nodes, other) = (
            [1, 2].map(|host| lab.start(host, &dht)),
            lab.start(3, &format!("{dht} network=theirs")),
        );
        until(&nodes[0], "the second", |state| state.links == [key(2).public()]);
        until(&nodes[1], "the first", |state| state.links == [key(1).public()]);
        println!("behind {nats:?} they met after {:?}", began.elapsed());
        assert!(until(&other, "a state", |_| true).links.is_empty());
    }

    #[test]
    fn public_nodes_find_each_other_through_the_dht() {
        nodes_meet([None, None]);
    }

    #[test]
    fn nodes_behind_a_home_and_a_cloud_nat_find_each_other() {
        nodes_meet([Some(Nat::Full), Some(Nat::Port)]);
    }

    /// LINK-24: as with mDNS, the network's name alone finds no node that has a secret.
    #[test]
    fn dht_names_derive_from_the_secret() {
        let Some(lab) = Lab::new(&[None; 4]) else { return };
        let (_dht, dht) = start_dht(&lab);
        let outsider = lab.start(3, &dht);
        let members = [(1, SECRETS.join(" ")), (2, SECRETS[1].into())]
            .map(|(host, secrets)| lab.start(host, &format!("{dht} {secrets}")));
        until(&members[0], "the second", |state| state.links == [key(2).public()]);
        assert!(!outsider.log().contains("secret mismatch"));
    }

    /// The DHT is unreachable at first. It then accepts records but not announcements, so the peer
    /// can be found only by its id.
    #[test]
    fn reach_23_a_peer_is_found_by_its_id() {
        let Some(lab) = Lab::new(&[None; 4]) else { return };
        let (_dht, dht) = start_dht(&lab);
        let firewall = |rule: &str| {
            lab.nft(0, &format!("flush ruleset; table ip dht {{ chain own {{ type filter hook input priority 0; {rule}; }}; }}"))
        };
        firewall("iifname wan drop");
        let nodes = [lab.start(1, &dht), lab.start(2, &format!("{dht} seed={}", key(1).public()))];
        nodes[0].wait_for_log("the DHT cannot be used");
        // In `get_peers`, "9:info" follows the sender's id, 32 bytes into the packet.
        firewall("meta l4proto udp @th,320,48 0x393a696e666f counter drop");
        // The two may meet before their next look-up, so a node that stays alone shows that the rule drops look-ups.
        let _lonely = lab.start(3, &format!("{dht} network=theirs"));
        until(&nodes[1], "the peer", |state| state.links == [key(1).public()]);
        mosaik_testkit::blocking::eventually(|| !lab.nft(0, "list ruleset").contains("packets 0 "));
    }
}
