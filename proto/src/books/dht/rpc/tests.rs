use alloc::{collections::BTreeSet, vec};
use core::net::{Ipv4Addr, SocketAddr};

use super::{
    bencode::{Value, dictionary, string},
    lookup::is_bound,
    *,
};
use crate::{
    core::{Core, Outbox},
    crypto::SecretKey,
    rng::Rng,
};

/// The target of all lookups, from which the distance of an id is the id itself.
const TARGET: DhtId = [0; 20];

/// Simulated DHT nodes, numbered by their distance. Each refers to nodes at half its distance.
struct Swarm {
    now: Instant,
    pacer: Pacer,
    silent: BTreeSet<u8>,
    /// The latest write that each node has received.
    stored: Vec<Vec<u8>>,
    /// The time and the receiver of each request.
    requests: Vec<(Instant, u8)>,
}

fn node(number: u8) -> SocketAddrV4 {
    SocketAddrV4::new(Ipv4Addr::new(198, 18, 0, number), 1)
}

fn new_lookup(subject: Subject) -> Lookup {
    Lookup::new(subject, TARGET, client_id(&TARGET), Rng::new([0; 32]))
        .starting_at(&[node(200)], &[])
}

impl Swarm {
    fn new() -> Self {
        Self {
            now: Instant::ZERO,
            pacer: Pacer::idle(),
            silent: BTreeSet::new(),
            stored: vec![Vec::new(); 256],
            requests: Vec::new(),
        }
    }

    fn step<C>(&self, core: &mut C, event: Event) -> Vec<Packet>
    where
        C: for<'a> Core<Env<'a> = Env<'a>, Event = Event, Action = Packet>,
    {
        let mut out = Outbox::new();
        core.handle(Env { now: self.now, pacer: &self.pacer }, event, &mut out);
        out.drain().collect()
    }

    fn run<C>(&mut self, mut core: C) -> C
    where
        C: for<'a> Core<Env<'a> = Env<'a>, Event = Event, Action = Packet>,
    {
        while let Some(deadline) = core.deadline() {
            self.now = self.now.max(deadline);
            for request in self.step(&mut core, Event::Polled) {
                if let Some(response) = self.respond(&request) {
                    self.step(&mut core, Event::Received(response));
                }
            }
        }
        core
    }

    fn respond(&mut self, request: &Packet) -> Option<Packet> {
        let number = request.node.ip().octets()[3];
        self.requests.push((self.now, number));
        let message = Value(&request.bytes);
        let arguments = message.field("a").filter(|_| !self.silent.contains(&number))?;
        let stored = &mut self.stored[usize::from(number)];
        if let Some(token) = arguments.array("token") {
            assert_eq!(token, [number]);
            *stored = arguments.0.into();
        }
        let closer = (number / 2..)
            .take(12)
            .flat_map(|it| [&[it; 20][..], &[198, 18, 0, it, 0, 1]].concat());
        let kept = |key| Value(stored).field(key).map_or_else(|| string(b""), |it| it.0.into());
        let values =
            [&b"l"[..], &string(&[198, 19, 0, 1, 0, 7]), &string(&[10, 0, 0, 1, 0, 7]), b"e"];
        let body = dictionary(&[
            ("id", string(&[number; 20])),
            ("nodes", string(&Vec::from_iter(closer))),
            ("seq", kept("seq")),
            ("sig", kept("sig")),
            ("token", string(&[number])),
            ("v", kept("v")),
            ("values", values.concat()),
        ]);
        let own = string(&[198, 19, 9, u8::from(number == 0), 0, 1]);
        let bytes = dictionary(&[("ip", own), ("r", body), ("t", message.field("t")?.0.into())]);
        Some(Packet { node: request.node, bytes })
    }
}

#[test]
fn reach_35_a_lookup_passes_silent_nodes_and_asks_no_other_twice() {
    let mut swarm = Swarm::new();
    swarm.silent.extend((100..109).chain([2, 4]));
    let lookup = swarm.run(new_lookup(Subject::Announcements));
    assert_eq!(lookup.holders(), [0, 1, 3, 5, 6, 7, 8, 9].map(node));
    assert_eq!(lookup.announced(), [SocketAddr::from(([198, 19, 0, 1], 7))]);
    assert_eq!(lookup.own_ip(), Some([198, 19, 9, 0].into()));
    swarm.requests.retain(|(_, node)| !swarm.silent.contains(node));
    let asked = BTreeSet::from_iter(swarm.requests.iter().map(|(_, node)| node));
    assert_eq!(asked.len(), swarm.requests.len());
}

#[test]
fn reach_35_only_the_first_lookup_needs_the_bootstrap_node() {
    let mut swarm = Swarm::new();
    swarm.silent.insert(200);
    assert!(swarm.run(new_lookup(Subject::Announcements)).holders().is_empty());
    assert_eq!((swarm.requests.len(), swarm.now), (2, Instant::ZERO + TIMEOUT));
    let later = new_lookup(Subject::Announcements).starting_at(&[node(200)], &[node(5)]);
    assert_eq!(swarm.run(later).holders().len(), limits::DHT_HOLDERS);
}

#[test]
fn reach_35_a_write_stores_two_copies_at_once_and_spreads_the_others() {
    let mut swarm = Swarm::new();
    let [first, second] = [(); 2].map(|()| swarm.run(new_lookup(Subject::Announcements)));
    let began = swarm.now;
    swarm.requests.clear();
    assert!(swarm.run(first.announce(&[1; 32].into(), 7)).is_stored());
    let seconds = swarm.requests.iter().map(|(at, _)| at.since(began).as_secs());
    assert_eq!(Vec::from_iter(seconds), [0, 0, 5, 10, 15, 20, 25, 30]);
    swarm.silent.extend(0..8);
    assert!(!swarm.run(second.announce(&[1; 32].into(), 7)).is_stored());
}

#[test]
fn reach_35_each_announcer_has_its_own_id() {
    let ids = [1, 2, 1].map(|key| {
        let mut swarm = Swarm::new();
        let lookup = swarm.run(new_lookup(Subject::Announcements));
        swarm.run(lookup.announce(&[key; 32].into(), 7));
        Value(&swarm.stored[0]).array::<20>("id").unwrap()
    });
    assert!(ids[0] != ids[1] && ids[0] == ids[2]);
}

#[test]
fn reach_35_an_empty_result_needs_more_than_the_bootstrap_node() {
    let mut swarm = Swarm::new();
    let empty = Subject::Record(SecretKey::from([1; 32]).public());
    assert!(!swarm.run(new_lookup(empty)).is_inconclusive());
    swarm.silent.extend(0..200);
    assert!(swarm.run(new_lookup(empty)).is_inconclusive());
}

#[test]
fn reach_35_a_process_stays_below_the_rate_that_libtorrent_bans() {
    let mut swarm = Swarm::new();
    let mut lookups = Vec::from_iter((0..100).map(|_| new_lookup(Subject::Announcements)));
    let mut sent = 0;
    for second in 0..=10 {
        swarm.now = Instant::from_millis(second * 1_000);
        sent += lookups.iter_mut().flat_map(|it| swarm.step(it, Event::Polled)).count();
    }
    assert_eq!(sent, 36);
    assert!(lookups[99].deadline().is_some(), "a lookup that waits for its turn has not failed");
}

#[test]
fn reach_23_a_record_is_replaced_after_the_clock_was_set_back_but_only_with_its_key() {
    let mut swarm = Swarm::new();
    let key = SecretKey::from([7; 32]);
    let mut publish = |signer: &SecretKey, value: &[u8], micros| {
        let lookup = swarm.run(new_lookup(Subject::Record(key.public())));
        // One node keeps the earlier record.
        let earlier = swarm.stored[7].clone();
        swarm.run(lookup.publish(signer, value, micros));
        if !earlier.is_empty() {
            swarm.stored[7] = earlier;
        }
        swarm.run(new_lookup(Subject::Record(key.public()))).record().map(Vec::from)
    };
    assert_eq!(publish(&key, b"old", 2_000), Some(b"old".into()));
    assert_eq!(publish(&key, b"new", 1_000), Some(b"new".into()));
    assert_eq!(publish(&SecretKey::from([8; 32]), b"forged", 3_000), Some(b"old".into()));
}

#[test]
fn reach_35_damaged_and_unsolicited_responses_do_no_harm() {
    let is_accepted = |damage: &dyn Fn(&mut Packet)| {
        let mut swarm = Swarm::new();
        let mut lookup = new_lookup(Subject::Announcements);
        let requests = swarm.step(&mut lookup, Event::Polled);
        let mut response = swarm.respond(&requests[0]).unwrap();
        damage(&mut response);
        swarm.step(&mut lookup, Event::Received(response));
        !lookup.holders().is_empty()
    };
    assert!(is_accepted(&|_| {}));
    assert!(!is_accepted(&|packet| packet.node = node(1)));
    assert!(!is_accepted(&|packet| *packet.bytes.iter_mut().nth_back(1).unwrap() ^= 1));
    for text in ["d-1:", "d9223372036854775807:", "d1:ti99999999999999999999e", &"d".repeat(2_000)]
    {
        assert!(!is_accepted(&|packet| packet.bytes = text.into()));
    }
    for at in 0..430 {
        assert!(!is_accepted(&|packet| packet.bytes.truncate(at)));
        is_accepted(&|packet| packet.bytes[at] = b"deil9:-"[at % 7]);
    }
}

#[test]
fn reach_35_ids_are_bound_to_addresses_as_in_bep_42() {
    for (ip, start, last) in
        [([124, 31, 75, 21], [0x5f, 0xbf, 0xbf], 1), ([21, 75, 31, 124], [0x5a, 0x3c, 0xe9], 86)]
    {
        let mut id = [last; 20];
        id[..3].copy_from_slice(&start);
        assert!(is_bound(&id, ip.into()) && !is_bound(&id, *node(1).ip()));
    }
}
