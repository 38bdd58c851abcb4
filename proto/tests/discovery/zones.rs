//! Tests that the names in a zone are visible to all its members and to no other node.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    discovery::{Config, Input, PeerEntry, Presence},
    ids::{StreamId, TicketClass, UniqueId},
    internal::discovery::frames,
    limits,
    tickets::{Expiration, InvalidTicket, Ticket, TicketValidator, Zone},
};

use crate::harness::World;

/// Accepts every ticket of its class.
struct Badge;

impl TicketValidator for Badge {
    fn class(&self) -> TicketClass {
        "badge".into()
    }

    fn signature(&self) -> UniqueId {
        "badge".into()
    }

    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(Expiration::Never)
    }
}

/// Adds or removes a node's ticket for the zone.
fn badge(world: &mut World, n: usize, has: bool) {
    let wall = world.clock_of(n).wall;
    let edited = world.nodes[n].local.edit(wall, |entry| {
        entry.tickets().clear();
        if has {
            entry.add_ticket(Ticket::new(Badge.class(), "".into()));
        }
    });
    assert!(edited.unwrap());
    let entry = world.nodes[n].local.signed().clone();
    world.step(n, Input::Local(entry));
}

fn stream(n: usize) -> StreamId {
    StreamId::from(format!("stream {n}").as_str())
}

/// Makes a node advertise its own stream in the zone.
fn produce(world: &mut World, n: usize) {
    let zone = Zone::new("zone", Badge);
    let (streams, groups) = ([stream(n)].into(), BTreeSet::new());
    world.enter_zones(n, vec![Presence { zone, streams, groups, functions: [].into() }]);
}

/// Returns true if node `at` knows that node `of` produces its stream.
fn knows(world: &World, at: usize, of: usize) -> bool {
    let entry = world.nodes[at].core.catalog().get(&world.id(of));
    entry.is_some_and(|entry| entry.produces(&stream(of)))
}

/// TKT-10, TKT-12: zone members find each other's streams in a sparsely connected network. Other
/// nodes receive no frames about them.
#[test]
fn tkt_12_members_meet_in_a_large_network() {
    const MEMBERS: [usize; 6] = [3, 17, 31, 44, 58, 71];
    let count = 2 * limits::FULL_MESH_PEERS + 16;
    let mut world = World::new(count);
    world.quiet();
    (1..count).for_each(|n| world.dial(n, 0));
    world.run_for(Duration::from_secs(10));
    for n in MEMBERS {
        badge(&mut world, n, true);
        produce(&mut world, n);
    }
    // A node without a ticket defines the zone too.
    produce(&mut world, 5);
    world.run_for(Duration::from_secs(10));
    for at in 0..count {
        for of in MEMBERS.into_iter().filter(|of| *of != at) {
            assert_eq!(knows(&world, at, of), MEMBERS.contains(&at), "{at} of {of}");
        }
    }
    let told: Vec<usize> =
        (0..count).filter(|n| world.nodes[*n].sent.contains_key(&frames::HIDDEN)).collect();
    let expected: Vec<usize> = (0..count).filter(|n| *n == 5 || MEMBERS.contains(n)).collect();
    assert_eq!(told, expected, "5 tells members, who do not tell it");
}

/// TKT-10: a node that loses its ticket gets no more updates, a restarted node has nothing in the
/// zone until it advertises again, and members forget a node that leaves the zone.
#[test]
fn tkt_10_zone_advertisements_end_with_membership() {
    let mut world = World::new(3);
    world.dial(0, 1);
    world.dial(1, 2);
    for n in 0..3 {
        badge(&mut world, n, true);
        produce(&mut world, n);
    }
    world.run_for(Duration::from_secs(3));
    assert!((0..3).all(|at| (0..3).all(|of| at == of || knows(&world, at, of))));

    badge(&mut world, 2, false);
    world.run_for(Duration::from_secs(1));
    assert!(!knows(&world, 2, 0) && !knows(&world, 2, 1) && knows(&world, 0, 1));
    assert!(knows(&world, 0, 2), "it tells members still, who judge its tickets themselves");

    // Updating an entry keeps its hidden names, but leaving the zone removes them.
    world.edit(0, "new");
    world.run_for(Duration::from_secs(1));
    assert!(knows(&world, 1, 0));
    world.enter_zones(0, Vec::new());
    world.run_for(Duration::from_secs(1));
    assert!(!knows(&world, 1, 0));

    // The node leaves the zone while it is disconnected.
    assert!(knows(&world, 1, 2));
    world.lose(world.net.link(1, 2).unwrap(), Duration::ZERO);
    world.run_for(Duration::from_millis(1));
    world.enter_zones(2, Vec::new());
    world.run_for(Duration::from_secs(5));
    assert!(world.net.link(1, 2).is_some() && !knows(&world, 1, 2));

    world.kill(1);
    world.run_for(Duration::from_secs(2));
    world.join(1, Config::default());
    badge(&mut world, 1, true);
    world.dial(1, 0);
    world.run_for(Duration::from_secs(3));
    assert!(world.sees(0, 1) && !knows(&world, 0, 1), "its next life has not entered the zone");
}
