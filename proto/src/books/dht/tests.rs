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
    /// The address at which the DHT sees the host, if the DHT responds.
    own_ip: Option<Ipv4Addr>,
    announcements: BTreeSet<SocketAddr>,
}

impl Host {
    fn new(seed: u8, members: usize) -> Self {
        let mut reach = Reachability::default();
        reach.interfaces.insert(addr("10.0.0.2:4400"));
        reach.links.extend((members > 1).then_some((PEER, Way::Direct)));
        let now = Instant::from_millis(0);
        Self {
            schedule: Schedule::new(Rng::new([seed; 32]), now),
            reach,
            members,
            now,
            own_ip: None,
            announcements: BTreeSet::new(),
        }
    }

    fn behind_nat(seed: u8, members: usize) -> Self {
        Self { own_ip: Some([198, 18, 0, 1].into()), ..Self::new(seed, members) }
    }

    fn step(&mut self, event: Event) -> Vec<Operation> {
        let env =
            Env { now: self.now, reach: &self.reach, members: self.members, open: self.members };
        let mut out = Outbox::new();
        self.schedule.handle(env, event, &mut out);
        if out.iter().any(|action| *action == Operation::LookUp) {
            let listing = Listing::new(&self.announcements, self.own_ip, &self.reach);
            let event =
                if self.own_ip.is_some() { Event::Listed(listing) } else { Event::LookedUp };
            self.schedule.handle(env, event, &mut out);
        }
        if out.iter().any(|action| *action == Operation::Announce(4400)) {
            self.announcements.extend(self.own_ip.map(|ip| SocketAddr::from((ip, 4400))));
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
    let times = Host::new(0, 1).times(&Operation::LookUp, 3_000);
    assert_eq!(times[..4], [0, 5, 15, 30]);
    assert!(
        times.len() > 60 && times[3..].windows(2).all(|it| (30..=50).contains(&(it[1] - it[0])))
    );
    let mut host = Host::new(0, 2);
    assert_eq!(host.times(&Operation::LookUp, 50), [0, 5, 15, 30]);
    host.reach.links.clear();
    assert_eq!(host.times(&Operation::LookUp, 100), [51, 56, 66, 81]);
}

#[test]
fn reach_22_few_nodes_of_a_large_network_use_the_dht() {
    let in_an_hour = |action: Operation, is_open: bool| {
        let times = (0..250).flat_map(|seed| {
            let mut host = Host::new(seed, 250);
            host.reach.open = Some(is_open);
            host.reach.via.extend((!is_open).then_some(PEER));
            host.times(&action, 3_900)
        });
        times.filter(|second| *second > 300).count()
    };
    assert!((10..=22).contains(&(in_an_hour(Operation::Announce(4400), true) / 4)));
    assert!((20..=32).contains(&(in_an_hour(Operation::LookUp, true) / 90)));
    assert!((1..=12).contains(&in_an_hour(Operation::LookUp, false)));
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
        [0, 5, 15, 30, 70]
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

#[test]
fn reach_22_a_site_that_has_lost_its_relay_keeps_looking() {
    let mut host = Host::behind_nat(0, 2);
    (host.reach.open, host.reach.via) = (Some(false), vec![PEER]);
    assert!(host.times(&Operation::LookUp, 1_000).len() < 5);
    host.reach.via.clear();
    let times = host.times(&Operation::LookUp, 5_000);
    assert!(times[0] <= 1_025 && times.len() >= 80, "{times:?}");
    assert!(times.windows(2).all(|pair| pair[1] - pair[0] <= 50));
}

#[test]
fn reach_22_a_new_address_of_the_router_is_announced_and_published() {
    let addrs = ["198.18.0.1:4400", "198.18.0.2:4400"].map(addr);
    let publish = Operation::Publish(Record { addrs: addrs.into(), via: vec![] });
    for members in [1, 2] {
        for (write, until) in [(&Operation::Announce(4400), 352), (&publish, 402)] {
            let mut host = Host::behind_nat(0, members);
            (host.reach.open, host.reach.nat) = (Some(true), true);
            host.reach.confirmed.insert(addrs[0]);
            assert_eq!(host.times(&Operation::Announce(4400), 300), [1]);
            host.own_ip = Some([198, 18, 0, 2].into());
            assert_eq!(host.times(write, until).len(), 1);
        }
    }
}

#[test]
fn reach_22_a_new_mapping_replaces_the_port_that_lost_peers_have_checked() {
    let mut host = Host::behind_nat(0, 1);
    host.reach.confirmed.insert(addr("198.18.0.1:4400"));
    assert_eq!(host.times(&Operation::Announce(4400), 100), [1]);
    host.reach.mapped = Some(addr("198.18.0.1:5500"));
    assert_eq!(host.times(&Operation::Announce(5500), 102), [101]);
}

#[test]
fn reach_22_the_only_member_that_uses_the_dht_stays_announced() {
    assert!(Host::behind_nat(0, 1_000).times(&Operation::Announce(4400), 3_600).len() >= 4);
}

#[test]
fn reach_22_unchecked_nodes_leave_room_for_reachable_ones() {
    let mut host = Host::behind_nat(0, 1);
    host.announcements.extend((1..420).map(|port| SocketAddr::from(([198, 19, 0, 1], port))));
    assert!(host.times(&Operation::Announce(4400), 2_000).is_empty());
    host.reach.stated.insert(addr("198.18.0.1:4400"));
    assert_eq!(host.times(&Operation::Announce(4400), 2_100), [2_001]);
}

#[test]
fn reach_35_hosts_behind_one_address_spread_their_lookups() {
    let times = (0..24).flat_map(|seed| Host::behind_nat(seed, 1).times(&Operation::LookUp, 300));
    let times = Vec::from_iter(times);
    // Announcements add three eighths of a packet per host.
    for start in 0..300 {
        assert!(times.iter().filter(|at| (start..start + 10).contains(*at)).count() < 40);
    }
}

#[test]
fn reach_35_a_guest_waits_briefly_and_only_reads() {
    let mut host = Host::behind_nat(0, 1);
    host.schedule = Schedule::for_guest(Rng::new([0; 32]), host.now);
    host.reach.stated.insert(addr("198.18.0.1:4400"));
    assert!(host.step(Event::Wanted(PEER)).is_empty());
    let mut next = || {
        host.now = host.schedule.deadline().unwrap();
        host.step(Event::Changed)
    };
    assert_eq!(next(), [Operation::LookUp, Operation::Resolve(PEER)]);
    assert!((0..100).flat_map(|_| next()).all(|action| action == Operation::LookUp));
}
