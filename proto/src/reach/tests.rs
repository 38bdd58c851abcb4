//! Tests of NAT traversal with neighbours that lie, flood or violate the protocol.
//! `sim/tests/worlds/nat_traversal.rs` covers well-behaved ones.

use alloc::{vec, vec::Vec};
use core::{net::SocketAddr, time::Duration};

use bytes::Bytes;

use super::{frames::Party, *};
use crate::{
    crypto::SecretKey,
    discovery::{Abilities, Access, Catalog, LocalEntry},
    ids::{NetworkId, Side},
    limits,
    links::{Path, Paths, Policy, Steer},
    time::Now,
};

/// A NAT traversal core that is connected to neighbours 1 and 2.
struct Harness {
    reach: ReachCore,
    catalog: Catalog,
    paths: Paths,
    now: Now,
    accepted: u64,
}

fn entry(n: u8) -> LocalEntry {
    let wall = Now::default().wall;
    let mut entry = LocalEntry::new(NetworkId::from("reach"), SecretKey::from([n; 32]), wall);
    entry.edit(wall, |entry| entry.set_abilities(Abilities::REACH)).expect("small");
    entry
}

fn peer(n: u8) -> PeerId {
    SecretKey::from([n; 32]).public()
}

fn addr(n: u8) -> SocketAddr {
    ([198, n, 0, 1], 4_400).into()
}

/// Encodes a [`Party`] that claims the address of an unrelated host.
fn party(n: u8) -> Bytes {
    wire::encode(&Party {
        peer: peer(n),
        seen: Some(addr(99)),
        relayed: true,
        varies: false,
        hidden: false,
    })
}

fn closed(actions: &[Output]) -> Vec<CloseCode> {
    let code =
        |action: &Output| if let Output::Close(_, code) = action { Some(*code) } else { None };
    actions.iter().filter_map(code).collect()
}

fn written(actions: Vec<Output>) -> Option<(ChannelId, Bytes)> {
    actions.into_iter().find_map(|action| match action {
        Output::Write(channel, _, body) => Some((channel, body)),
        _ => None,
    })
}

impl Harness {
    fn new() -> Self {
        let (reach, catalog) =
            (ReachCore::new(Rng::new([0; 32])), Catalog::new("reach".into(), peer(0)));
        let mut harness =
            Self { reach, catalog, paths: Paths::default(), now: Now::default(), accepted: 0 };
        harness.step(Input::Request(Request::Start {
            config: Config::default(),
            interfaces: [addr(0)].into(),
        }));
        for n in [1, 2] {
            let (link, side) = (LinkId(n.into()), Side::Listener);
            harness.arrive(n, side, Route::Direct { remote: addr(n), local: None });
            harness.paths.set(peer(n), Some(Path { link, rtt: Duration::ZERO, side }));
            harness.step(Input::Connected(link, entry(n).signed().entry().clone()));
        }
        harness
    }

    fn step(&mut self, event: Input) -> Vec<Output> {
        let (mut out, policy) = (Outbox::new(), &Policy::default());
        let env = Env { now: self.now, catalog: &self.catalog, paths: &self.paths, policy };
        self.reach.handle(env, event, &mut out);
        out.drain().collect()
    }

    fn wait(&mut self, time: Duration) -> Vec<Output> {
        self.now.mono = self.now.mono + time;
        self.step(Input::Timeout)
    }

    fn arrive(&mut self, n: u8, side: Side, route: Route) -> Vec<Output> {
        self.step(Input::Request(Request::Arriving {
            link: LinkId(n.into()),
            peer: peer(n),
            side,
            route,
        }))
    }

    fn accept(&mut self, from: u8) -> (ChannelId, Vec<Output>) {
        self.accepted += 1;
        let channel = ChannelId::driver(self.accepted);
        (channel, self.step(Input::Channel(channel, ChannelEvent::Accepted(peer(from)))))
    }

    fn frame(&mut self, channel: ChannelId, kind: u8, payload: &[u8]) -> Vec<Output> {
        let bytes = [&wire::header(kind, payload.len() as u32), payload].concat();
        self.step(Input::Channel(channel, ChannelEvent::Data(bytes.into())))
    }

    fn control(&mut self, n: u8, kind: u8, payload: Bytes) -> Vec<Output> {
        self.step(Input::Control(peer(n), LinkId(n.into()), Frame { kind, payload }))
    }

    /// Makes peer 1 request an introduction to peer 2. Returns both channels and the RING payload
    /// that peer 2 receives.
    fn pair(&mut self) -> (ChannelId, ChannelId, Party) {
        let (first, _) = self.accept(1);
        let (second, ring) = written(self.frame(first, frames::CALL, &party(2))).expect("it rings");
        (first, second, wire::decode(&ring).expect("a party"))
    }
}

#[test]
fn reach_07_the_introducer_overwrites_claimed_addresses() {
    let mut harness = Harness::new();
    let (_, second, ring) = harness.pair();
    assert_eq!((ring.peer, ring.seen), (peer(1), Some(addr(1))));
    let (_, answer) = written(harness.frame(second, frames::ANSWER, &party(7))).expect("an answer");
    let answer: Party = wire::decode(&answer).expect("a party");
    assert_eq!((answer.peer, answer.seen), (peer(2), Some(addr(2))));
    assert_eq!(
        closed(&harness.frame(second, frames::ANSWER, &party(2))),
        [CloseCode::PROTOCOL_VIOLATION; 2]
    );
}

#[test]
fn reach_03_checks_only_dial_the_requester_and_are_rate_limited() {
    let mut harness = Harness::new();
    let checks: Vec<_> = (0..100u16)
        .flat_map(|port| harness.control(1, frames::CHECK, wire::encode(&port)))
        .collect();
    assert!((1..20).contains(&checks.len()));
    assert!(checks.iter().all(
        |it| matches!(it, Output::Report(Report::Check { addr: to, .. }) if to.ip() == addr(1).ip())
    ));
}

#[test]
fn reach_03_only_the_peer_that_was_asked_is_believed() {
    let mut harness = Harness::new();
    harness.control(1, frames::SEEN, wire::encode(&addr(9)));
    harness.wait(Duration::from_secs(1));
    for (from, closed) in [(2, true), (1, false)] {
        harness.control(from, frames::CHECKED, wire::encode(&(addr(9), true)));
        assert_eq!(harness.reach.is_closed(), closed);
    }
}

#[test]
fn reach_04_entry_updates_caused_by_a_peer_are_rate_limited() {
    let mut harness = Harness::new();
    let mut adverts = 0;
    for n in 10..110 {
        harness.control(1, frames::SEEN, wire::encode(&addr(n)));
        let actions = harness.wait(Duration::from_millis(100));
        adverts +=
            actions.iter().filter(|it| matches!(it, Output::Report(Report::Advertise(_)))).count();
    }
    assert_eq!(adverts, limits::ADVERTS_AT_ONCE as usize);
}

#[test]
fn reach_04_access_travels_in_notes() {
    let (mut entry, wall) = (entry(1), Now::default().wall);
    let plain = entry.signed().payload_len();
    let full = Access {
        nat: true,
        closed: true,
        no_relay: false,
        public: vec![addr(1)],
        via: vec![peer(2), peer(3)],
        tcp: vec![addr(4), addr(5)],
    };
    for access in [Access { tcp: Vec::new(), ..full.clone() }, full, Access::default()] {
        entry.edit(wall, |entry| entry.set_access(&access)).expect("small");
        let read: crate::discovery::UnverifiedEntry =
            wire::decode(&wire::encode(entry.signed())).expect("an entry");
        assert_eq!(read.claimed().access(), access);
    }
    assert_eq!(entry.signed().payload_len(), plain);
}

#[test]
fn reach_05_reach_10_a_silent_address_is_skipped_once() {
    let mut harness = Harness::new();
    harness.arrive(5, Side::Dialer, Route::Direct { remote: addr(5), local: None });
    harness.wait(Duration::from_secs(5));
    harness.step(Input::Closed(LinkId(5)));
    for expected in [vec![addr(6)], vec![addr(5), addr(6)]] {
        let actions = harness.step(Input::Dial(peer(5), vec![addr(5), addr(6)]));
        assert!(
            matches!(&actions[..], [Output::Dial(_, addrs)] if *addrs == expected),
            "{actions:?}"
        );
    }
}

#[test]
fn reach_11_a_tunnel_takes_one_link_of_its_caller() {
    let mut harness = Harness::new();
    let (channel, _) = harness.accept(1);
    harness.frame(channel, frames::RING, &party(5));
    for (from, refused) in [(6, true), (5, false), (5, true)] {
        let actions = harness.arrive(from, Side::Listener, Route::Tunnel(channel));
        assert_eq!(matches!(actions[..], [Output::Steer(Steer::Refuse(_))]), refused);
    }
}

#[test]
fn reach_12_a_relay_keeps_its_queue_and_its_rate() {
    let packet = [0; limits::TUNNEL_PACKET as usize];
    for (drained, limit) in [(0, limits::TUNNEL_DEBT), (u32::MAX, limits::RELAY_BURST)] {
        let mut harness = Harness::new();
        let (first, second, _) = harness.pair();
        let mut passed = 0;
        for _ in 0..1_000 {
            passed += written(harness.frame(first, frames::PACKET, &packet))
                .map_or(0, |(_, body)| body.len() as u64);
            harness.step(Input::Channel(second, ChannelEvent::Drained(drained)));
        }
        assert!(passed.abs_diff(limit) <= packet.len() as u64, "{passed} of {limit}");
    }
}

#[test]
fn reach_12_a_flood_of_calls_is_refused_and_leaves_room_for_others() {
    let mut harness = Harness::new();
    let refused: Vec<_> = (0..300).flat_map(|_| closed(&harness.accept(1).1)).collect();
    assert_eq!(refused, [CloseCode::BUSY; 300 - limits::RELAY_PAIRS_PER_PEER]);
    assert_eq!(closed(&harness.accept(2).1), []);
    assert_eq!(
        closed(&harness.wait(2 * limits::TUNNEL_DIAL)).len(),
        limits::RELAY_PAIRS_PER_PEER + 1
    );
}

/// With random and corrupt frames, each dial still gets exactly one result and no introduction
/// outlives its channels.
#[test]
fn random_frames_leak_no_state() {
    let payloads =
        [party(0), party(1), party(2), party(5), wire::encode(&true), wire::encode(&addr(3))];
    for seed in 0..20 {
        let (mut harness, mut rng) = (Harness::new(), Rng::new([seed; 32]));
        let (mut channels, mut awaited) = (vec![harness.accept(1).0], false);
        for turn in 0..500 {
            let channel =
                channels[channels.len() - 1 - rng.below(channels.len().min(3) as u64) as usize];
            let mut payload = payloads[rng.below(6) as usize].clone();
            payload.truncate(rng.below(200) as usize);
            let actions = match if turn < 450 { rng.below(10) } else { 0 } {
                0 => harness.wait(Duration::from_millis(rng.below(2_000))),
                1 => {
                    channels.push(harness.accept(1 + rng.below(2) as u8).0);
                    continue;
                }
                2 if !core::mem::replace(&mut awaited, true) => {
                    harness.step(Input::Dial(peer(5), Vec::new()));
                    harness.step(Input::DialFailed(peer(5), crate::links::DialError::NoAddress))
                }
                3 => harness.control(1, frames::SEEN + rng.below(3) as u8, payload),
                _ => harness.frame(channel, frames::CALL + rng.below(6) as u8, &payload),
            };
            for action in actions {
                match action {
                    Output::Open(_, channel) => channels.push(channel),
                    Output::DialFailed(..) => {
                        assert!(core::mem::take(&mut awaited), "seed {seed}")
                    }
                    _ => {}
                }
            }
        }
        for channel in channels {
            harness.step(Input::Channel(channel, ChannelEvent::Down(DownReason::Lost)));
            assert!(
                !harness.reach.calls.has(channel) && harness.reach.legs.peer(channel).is_none()
            );
        }
        assert!(
            !awaited && harness.reach.attempts.is_empty() && harness.reach.relay.pairs() == 0,
            "seed {seed}"
        );
    }
}
