//! Tests bulk data between two network namespaces whose firewalls admit only the node's port.

use std::{
    io::{ErrorKind, Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use mosaik::{Bytes, driver::NetworkOn, network::Way};
use mosaik_testkit::{CommandOutput, Process, blocking::eventually, skip, timeout};

use self::slow_clock::SlowClock;
use crate::support::{
    self, Hosts,
    child_role::{self, say},
};

#[path = "../released/wire/slow_clock.rs"]
#[allow(unreachable_pub, reason = "the file is also a part of a program")]
mod slow_clock;

/// Bulk data uses TCP only above a rate and below a round-trip time, which load must not decide.
type Network = NetworkOn<SlowClock>;

const PORT: u16 = 4400;
/// Many windows, so that the receiver has decrypted and acknowledged records.
const ENOUGH_BYTES: u64 = 32 << 20;
const FIREWALL: &str = r#"table inet host {
    chain open {
        tcp dport 4400 counter accept comment "admitted"
        tcp sport 4400 counter accept comment "admitted"
    }
    chain input {
        type filter hook input priority 0; policy drop
        iif lo accept
        udp dport 4400 accept
        jump open
        tcp flags syn counter comment "dropped"
    }
}"#;

#[test]
fn tcp_37_bulk_data_flows_both_ways_through_one_port() {
    for addresses in [["tcp", "tcp"], ["tcp", "none"], ["none", "tcp"]] {
        let Some(hosts) = hosts_with_firewalls() else { return };
        let mut nodes = start(&hosts, addresses);
        for (host, node) in (0..).zip(&mut nodes) {
            eventually(|| bytes(&hosts, host, "admitted") > ENOUGH_BYTES);
            receives_over_a_udp_link(node);
            assert_eq!(bytes(&hosts, host, "dropped"), 0, "no other port was tried");
            let listeners = CommandOutput::of(hosts.command(host, "ss").arg("-Hltn")).success();
            let expected = usize::from(addresses[usize::from(host)] == "tcp");
            assert_eq!(listeners.lines().count(), expected, "{listeners}");
        }
    }
}

#[test]
fn tcp_38_an_invitation_to_a_filtered_port_stalls_nothing_and_admits_no_stranger() {
    let Some(hosts) = hosts_with_firewalls() else { return };
    nft(&hosts, 0, "flush chain inet host open");
    let mut nodes = start(&hosts, ["tcp", "none"]);
    // Each direction has a connection to the first host, which awaits both tokens.
    eventually(|| {
        let connecting = ["-Htn", "state", "syn-sent"];
        CommandOutput::of(hosts.command(1, "ss").args(connecting)).success().lines().count() == 2
    });
    nodes.iter_mut().for_each(receives_over_a_udp_link);
    nodes[0].say("strangers");
    nodes[0].wait_for_line("strangers: true");

    nft(&hosts, 0, r#"add rule inet host open tcp dport 4400 counter accept comment "admitted""#);
    for (host, node) in (0..).zip(&mut nodes) {
        eventually(|| bytes(&hosts, host, "admitted") > ENOUGH_BYTES);
        receives_over_a_udp_link(node);
    }
}

fn hosts_with_firewalls() -> Option<Hosts> {
    let hosts = support::hosts(2)?;
    if Command::new("nft").arg("--version").output().is_err() {
        skip("needs nft");
        return None;
    }
    (0..2).for_each(|host| drop(nft(&hosts, host, FIREWALL)));
    Some(hosts)
}

fn nft(hosts: &Hosts, host: u8, script: &str) -> String {
    CommandOutput::of(hosts.command(host, "nft").arg(script)).success()
}

/// Returns the bytes that have arrived at the firewall's rules with this comment.
fn bytes(hosts: &Hosts, host: u8, comment: &str) -> u64 {
    let count = |rule: &str| rule.split_once(" bytes ")?.1.split(' ').next()?.parse::<u64>().ok();
    let table = nft(hosts, host, "list table inet host");
    table.lines().filter(|rule| rule.contains(comment)).map(|it| count(it).expect(it)).sum()
}

/// Starts two nodes that stream to each other. The second dials the first.
fn start(hosts: &Hosts, addresses: [&str; 2]) -> [Process; 2] {
    let start = |host, role: &str| child_role::start(module_path!(), Some((hosts, host)), role);
    let seed = start(0, addresses[0]);
    seed.wait_for_line("started");
    [seed, start(1, &format!("{} {}:{PORT}", addresses[1], hosts.addr(0)))]
}

/// Waits until a node has received more intact items, and checks that TCP does not carry its link.
fn receives_over_a_udp_link(node: &mut Process) {
    let mut items = || {
        node.say("status");
        let (items, is_udp): (u64, bool) = node.find_next("a status", |line| {
            serde_json::from_str(line.strip_prefix("status: ")?).ok()
        });
        assert!(is_udp);
        items
    };
    let before = items();
    eventually(|| items() > before + 100);
}

/// The entry point of this test's child processes.
#[test]
fn role() {
    child_role::run(|runtime, words, told| {
        let addr = SocketAddr::from((Ipv4Addr::UNSPECIFIED, PORT));
        let mut builder = Network::builder("bulk port").with_addresses(addr).with_mdns(false);
        builder = builder.with_books(mosaik::driver::book::Books::isolated());
        if words[0] == "tcp" {
            builder = builder.with_tcp_address(addr);
        }
        if let Some(seed) = words.get(1) {
            builder = builder.with_bootstrap(*seed);
        }
        let node = runtime.block_on(async { builder.build().await }).expect("a node");
        let items = Arc::new(AtomicU64::new(0));
        runtime.spawn(produce(node.clone()));
        runtime.spawn(consume(node.clone(), Arc::clone(&items)));
        say("started", ());
        for command in told {
            if command == "strangers" {
                let tokens = [&[0xff; 16][..], &[7; 16], &[7; 15], &[0, 1, 0], &[]];
                say("strangers", tokens.into_iter().all(gets_nothing));
            } else {
                let is_udp = node.reachability().links.values().all(|way| *way != Way::Tcp);
                say("status", (items.load(Relaxed), is_udp));
            }
        }
    });
}

/// Returns true if the node closes a connection with these bytes without a response.
fn gets_nothing(bytes: &[u8]) -> bool {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, PORT)).expect("the node listens");
    stream.set_read_timeout(Some(timeout())).expect("a timeout");
    stream.write_all(bytes).expect("it is open");
    // The node may have closed it already.
    let _ = stream.shutdown(Shutdown::Write);
    matches!(stream.read(&mut [0]).map_err(|it| it.kind()), Ok(0) | Err(ErrorKind::ConnectionReset))
}

fn payload(number: u64) -> Bytes {
    number.to_le_bytes().repeat(8_000).into()
}

async fn produce(node: Network) {
    let producer = node.streams().produce::<Bytes>();
    producer.when().subscribed().await;
    for number in 0..u64::MAX {
        producer.send(payload(number)).await.expect("the node runs");
    }
}

async fn consume(node: Network, items: Arc<AtomicU64>) {
    let mut consumer = node.streams().consume::<Bytes>();
    while let Some(item) = consumer.recv().await {
        assert!(item == payload(items.load(Relaxed)), "an item is missing or damaged");
        items.fetch_add(1, Relaxed);
    }
}
