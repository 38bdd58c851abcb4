use alloc::vec;

use super::*;
use crate::reach::Way;

const PEER: PeerId = PeerId::from_bytes([1; 32]);

fn addr(text: &str) -> SocketAddr {
    text.parse().expect("an address")
}

/// A simulated node whose lookups complete immediately.
struct Host {
    schedule: Schedule,
    reach: Reachability,
    members: usize,
    now: Instant,
}

impl Host {
    fn new(seed: u8, members: usize) -> Self {
        let mut reach = Reachability::default();
        reach.interfaces.insert(addr("10.0.0.2:4400"));
        reach.links.extend((members > 1).then_some((PEER, Way::Direct)));
        let now = Instant::from_millis(0);
        Self { schedule: Schedule::new(Rng::new([seed; 32]), now), reach, members, now }
    }

    fn step(&mut self, event: Event) -> Vec<Operation> {
        let env =
            Env { now: self.now, reach: &self.reach, members: self.members, open: self.members };
        let mut out = Outbox::new();
        self.schedule.handle(env, event, &mut out);
        if out.iter().any(|action| *action == Operation::LookUp) {
            self.schedule.handle(env, Event::LookedUp, &mut out);
        }
        out.drain().collect()
    }

    /// Runs until second `until` and returns the seconds at which `action` was emitted.
    fn times(&mut self, action: &Operation, until: u64) -> Vec<u64> {
        let (mut times, until) = (Vec::new(), Instant::from_millis(until * 1_000));
        while self.now < until {
            if self.step(Event::Changed).contains(action) {
                times.push(self.now.as_millis() / 1_000);
            }
            self.now = self.schedule.deadline().expect("always").min(until);
        }
        times
    }
}

#[test]
fn reach_22_lookups_of_a_lone_node_back_off() {
    assert_eq!(
        Host::new(0, 1).times(&Operation::LookUp, 3_000),
        [0, 5, 15, 30, 90, 210, 450, 930, 1_830, 2_730]
    );
    let mut host = Host::new(0, 2);
    assert_eq!(host.times(&Operation::LookUp, 500), [0, 5, 15, 30]);
    host.reach.links.clear();
    assert_eq!(host.times(&Operation::LookUp, 600), [501, 506, 516, 531, 591]);
}

#[test]
fn reach_22_few_nodes_of_a_large_network_use_the_dht() {
    let in_ten_hours = |action: Operation| {
        let times = (0..250).flat_map(|seed| Host::new(seed, 250).times(&action, 36_100));
        times.filter(|second| *second > 100).count()
    };
    assert!((14..=18).contains(&(in_ten_hours(Operation::Announce(4400)) / 40)));
    assert!((40..=80).contains(&in_ten_hours(Operation::LookUp)));
}

#[test]
fn reach_22_only_an_open_port_is_announced() {
    for (open, mode) in [(Some(false), RelayMode::default()), (None, RelayMode::Only)] {
        let mut host = Host::new(0, 2);
        (host.reach.open, host.reach.mode) = (open, mode);
        assert!(host.times(&Operation::Announce(4400), 5_000).is_empty());
    }
    let mut host = Host::new(0, 1);
    assert_eq!(host.times(&Operation::Announce(4400), 100), [1]);
    host.reach.mapped = Some(addr("198.18.0.1:5500"));
    assert_eq!(host.times(&Operation::Announce(5500), 200), [101]);
    host.step(Event::AnnounceFailed);
    assert_eq!(host.times(&Operation::Announce(5500), 300), [205]);
}

#[test]
fn reach_22_private_addresses_from_a_public_dht_are_ignored() {
    let (public, private) = (addr("198.18.0.1:1"), addr("10.0.0.1:1"));
    assert!(may_try(&public, &[public]) && may_try(&private, &[private]));
    for local in [
        "10.0.0.1:1",
        "127.0.0.1:1",
        "169.254.0.1:1",
        "100.64.0.1:1",
        "224.0.0.1:1",
        "0.0.0.0:1",
        "[::1]:1",
        "[::ffff:10.0.0.1]:1",
    ] {
        assert!(!may_try(&addr(local), &[public, private]), "{local}");
    }
}

#[test]
fn reach_23_a_record_has_public_addresses_or_relays() {
    let mut host = Host::new(0, 2);
    host.reach.stated.insert(addr("198.18.0.1:1"));
    let open = Record { addrs: host.reach.stated.clone(), via: vec![] };
    let times = host.times(&Operation::Publish(open), 4_000);
    assert!(matches!(times[..], [1..=20, 3_301..=3_941]), "{times:?}");
    (host.reach.open, host.reach.via) = (Some(false), vec![PEER]);
    let closed = Record { addrs: BTreeSet::new(), via: vec![PEER] };
    assert!(matches!(host.times(&Operation::Publish(closed), 5_000)[..], [4_001..=4_020]));
}

#[test]
fn reach_23_hidden_nodes_and_shared_addresses_are_not_published() {
    let mut host = Host::new(0, 2);
    (host.reach.mode, host.reach.via) = (RelayMode::Only, vec![PEER]);
    let hidden = Record { addrs: BTreeSet::new(), via: vec![PEER] };
    assert!(host.times(&Operation::Publish(hidden), 5_000).is_empty());
    let mut host = Host::new(0, 1);
    let public = ["100.63.255.255:1", "100.128.0.0:1"].map(addr);
    host.reach
        .interfaces
        .extend(["100.64.0.0:1", "100.127.255.255:1"].map(addr).iter().chain(&public));
    let record = Record { addrs: public.into(), via: vec![] };
    assert_eq!(host.times(&Operation::Publish(record), 100), [1]);
}

#[test]
fn reach_22_nodes_that_start_together_spread_their_requests() {
    let hosts = || (0..8).map(|seed| Host::new(seed, 8));
    let starts: BTreeSet<_> = hosts().map(|host| host.schedule.deadline()).collect();
    let writes = hosts().flat_map(|mut host| {
        host.reach.via = vec![PEER];
        host.times(&Operation::Publish(Record { addrs: BTreeSet::new(), via: vec![PEER] }), 30)
    });
    assert!(starts.len() > 4 && writes.collect::<BTreeSet<_>>().len() > 4);
}

#[test]
fn reach_23_resolving_is_bounded() {
    let mut host = Host::new(0, 1);
    let mut resolves = |second: u64, peer| {
        host.now = Instant::from_millis(second * 1_000);
        host.step(Event::Wanted(peer)).contains(&Operation::Resolve(peer))
    };
    assert_eq!(
        (0..100).filter(|second| resolves(*second, PEER)).collect::<Vec<_>>(),
        [0, 5, 15, 30, 90]
    );
    assert_eq!(
        (2..200).filter(|n| resolves(1_000, PeerId::from_bytes([*n; 32]))).count(),
        limits::DHT_SOUGHT
    );
}

#[test]
fn link_24_a_node_is_announced_again_when_its_secrets_change() {
    let mut host = Host::new(0, 2);
    assert_eq!(host.times(&Operation::Announce(4400), 100), [1]);
    host.step(Event::Renamed);
    assert_eq!(host.times(&Operation::Announce(4400), 200), [101]);
}
