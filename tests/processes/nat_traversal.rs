//! Tests NAT traversal through Linux NATs in network namespaces. Each test mixes nodes on tokio and
//! smol.
//!
//! Times are printed but not asserted; `sim/tests/worlds/nat_traversal.rs` checks them in the simulator.

mod dns_seeds;
mod node;

use std::{
    env,
    time::{Duration, Instant},
};

use mosaik_sim::{
    nat::{
        Gateway,
        Nat::{self, Address, Full, Port, Symmetric},
    },
    netns::Internet,
};

use self::node::{Node, PORT};
use crate::support::hosts;

/// An emulated internet whose nodes all use the first host as their seed.
struct Lab(Internet);

impl Lab {
    fn new(hosts: &[Option<Gateway>]) -> Option<Self> {
        Self::with_delay(hosts, Duration::ZERO)
    }

    fn with_delay(hosts: &[Option<Gateway>], delay: Duration) -> Option<Self> {
        let made = Internet::new().and_then(|mut internet| {
            hosts.iter().try_for_each(|gateway| internet.add_distant(*gateway, delay).map(drop))?;
            Ok(Self(internet))
        });
        made.inspect_err(|reason| {
            mosaik_testkit::skip(format!("needs root, iproute2, nftables and vde: {reason}"))
        })
        .ok()
    }

    fn start(&self, host: u8, part: &str) -> Node {
        let command = self.0.command(host, env::current_exe().expect("the test binary has a path"));
        Node::start(command, host, part, &format!("{}:{PORT}", self.0.addr(0)))
    }
}

/// REACH-07, REACH-09: runs a stream between each pair of NAT types, over a direct link where one
/// is expected.
fn matrix(accepts: bool, delay: Duration, pairs: &[(Nat, Nat, bool)]) {
    for &(one, other, direct) in pairs {
        let gateway = |nat| Some(Gateway { nat, accepts });
        let Some(lab) = Lab::with_delay(&[None, gateway(one), gateway(other)], delay) else {
            return;
        };
        let began = Instant::now();
        let nodes = [lab.start(0, "idle"), lab.start(1, "counts"), lab.start(2, "checks")];
        let linked = nodes[2].until(&format!("a link of {one:?} and {other:?}"), |state| {
            state.items > 0 && state.links.get(&1).is_some_and(|relay| !direct || relay.is_none())
        });
        println!("{one:?} and {other:?} after {:?}: {}", began.elapsed(), linked.reachability);
    }
}

const EASY: [(Nat, Nat, bool); 3] =
    [(Full, Port, true), (Address, Address, true), (Symmetric, Full, true)];
const NEEDS_RELAY: [(Nat, Nat, bool); 2] =
    [(Symmetric, Port, false), (Symmetric, Symmetric, false)];

#[test]
fn gateways_that_drop_unsolicited_packets() {
    matrix(
        false,
        Duration::ZERO,
        &[&EASY[..], &[(Port, Port, true), (Symmetric, Address, true)], &NEEDS_RELAY].concat(),
    );
}

#[test]
fn gateways_that_accept_unsolicited_packets() {
    matrix(
        true,
        Duration::ZERO,
        &[&EASY[..], &[(Symmetric, Address, false)], &NEEDS_RELAY].concat(),
    );
}

/// Both punch packets must leave before either arrives, so the path delay must exceed a busy
/// machine's scheduling delay.
#[test]
fn simultaneous_hole_punching_passes_two_gateways_that_accept_unsolicited_packets() {
    matrix(true, Duration::from_millis(70), &[(Port, Port, true)]);
}

/// REACH-12: nodes behind two symmetric NATs use a relay, and fail over to another when it is
/// killed.
#[test]
fn the_relay_is_killed_and_another_takes_over() {
    let Some(lab) = Lab::new(&[None, None, Some(Symmetric.into()), Some(Symmetric.into())]) else {
        return;
    };
    let nodes = [
        lab.start(0, "idle"),
        lab.start(1, "idle"),
        lab.start(2, "counts"),
        lab.start(3, "checks"),
    ];
    for node in &nodes {
        node.until("all others", |state| state.links.len() == 3);
    }
    let first = nodes[3].wait_for_items().links[&2].expect("a relay");
    nodes[usize::from(first)].process.signal("KILL");
    nodes[3].until("the other relay", |state| state.links.get(&2) == Some(&Some(1 - first)));
    println!("items paused for {:?}", nodes[3].wait_for_items().pause);
}

/// REACH-14: a stream survives an address change of the dialler, and then of the listener.
#[test]
fn a_stream_survives_address_changes_at_both_ends() {
    for (parts, consumer) in [(["counts", "checks"], 1), (["checks", "counts"], 0)] {
        let Some(mut lab) = Lab::new(&[None, None]) else { return };
        let nodes = [lab.start(0, parts[0]), lab.start(1, parts[1])];
        nodes[consumer].wait_for_items();
        for (host, side) in [(1, "dialler"), (0, "listener")] {
            lab.0.renumber(host).expect("another address");
            println!(
                "the {side} moved: items paused for {:?}",
                nodes[consumer].wait_for_items().pause
            );
        }
    }
}

/// REACH-14: a hole-punched link survives address changes of both NAT gateways.
#[test]
fn a_link_survives_address_changes_of_both_gateways() {
    let Some(mut lab) = Lab::new(&[None, Some(Port.into()), Some(Port.into())]) else { return };
    let nodes = [lab.start(0, "idle"), lab.start(1, "counts"), lab.start(2, "checks")];
    nodes[2].wait_for_items();
    for host in [1, 2] {
        lab.0.renumber(host).expect("another address");
        println!("a gateway moved: items paused for {:?}", nodes[2].wait_for_items().pause);
        let public = lab.0.addr(host).to_string();
        nodes[usize::from(host)]
            .until("its new address", |state| state.reachability.contains(&public));
    }
}

#[test]
fn a_node_starts_before_its_network() {
    let Some(mut lab) = Lab::new(&[None, None]) else { return };
    lab.0.unplug(1).expect("no address");
    let nodes = [lab.start(0, "idle"), lab.start(1, "idle")];
    nodes[1].wait_for_backoff();
    lab.0.renumber(1).expect("an address");
    let began = Instant::now();
    nodes[1].until("a peer's check", |state| state.reachability.starts_with("open"));
    println!("reached after {:?}", began.elapsed());
}

/// Without a seed, multicast DNS must detect an interface that comes up after the node starts.
#[test]
fn a_node_starts_before_its_local_network() {
    let Some(hosts) = hosts(2) else { return };
    let set = |state| {
        let status = hosts.command(1, "ip").args(["link", "set", "eth0", state]).status();
        assert!(status.expect("the command starts").success());
    };
    set("down");
    let nodes = [0, 1].map(|host| {
        let mut command =
            hosts.command(host, env::current_exe().expect("the test binary has a path"));
        command.env("MOSAIK_MDNS", "on");
        Node::start(command, host, "idle", "")
    });
    nodes[1].wait_for_backoff();
    set("up");
    let began = Instant::now();
    nodes[0].until("the other", |state| !state.links.is_empty());
    println!("found after {:?}", began.elapsed());
}
