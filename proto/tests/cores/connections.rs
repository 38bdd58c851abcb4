//! The cores that connect peers: links, discovery and NAT traversal.

use std::{net::SocketAddr, time::Duration};

use bytes::Bytes;
use mosaik_proto::{
    Core as _, CoreId, PeerId,
    discovery::{self, Abilities, Catalog, Command, DiscoveryCore, EndpointAddr, SearchEvent},
    ids::{ChannelId, LinkId, RequestId, Side},
    internal::discovery::frames,
    links::{
        self, ChannelEvent, DialError, DownReason, KeepAlive, LinkLimits, LinkRole, LinksCore,
        Path, Paths, Policy, Steer,
    },
    reach::{self, ReachCore, Request, Route},
    rng::Rng,
    time::{Instant, Now, UnixMillis},
    wire::{self, CloseCode, Frame, Head, Protocol},
};
use mosaik_testkit::peers::{WALL, clock, edited, id, local, network};

use super::harness::{LINK, NAMES, Pair, Wired, assert_reached_all, far, record, step};

fn addr(host: u8) -> SocketAddr {
    ([198, host, 0, 1], 4_400).into()
}

impl Wired for LinksCore {
    const TIMEOUT: links::Input = links::Input::Timeout;

    fn env<'a>(now: Now, catalog: &'a Catalog, _: &'a Paths) -> links::Env<'a> {
        links::Env { now, catalog }
    }

    fn transmit(output: &links::Output, _: PeerId) -> [Option<links::Input>; 2] {
        use links::{Input, Output};
        let theirs = match output.clone() {
            Output::OpenChannel { link, channel, .. } => {
                Input::ChannelUp { link, channel: far(channel) }
            }
            Output::Write { channel, head, body } => {
                let chunk = Bytes::from([head.as_slice(), &body].concat());
                let drained = Input::Drained { channel, bytes: chunk.len() as u32 };
                return [Some(Input::Data { channel: far(channel), chunk }), Some(drained)];
            }
            Output::CloseChannel { channel, code } => {
                Input::ChannelDown { channel: far(channel), reason: DownReason::Closed(code) }
            }
            Output::CloseLink { link, code } => {
                Input::LinkDown { link, reason: DownReason::Closed(code) }
            }
            _ => return [None, None],
        };
        [Some(theirs), None]
    }
}

#[test]
fn links_connect_carry_channels_and_report_refusals() {
    use links::{Input, Output};
    let mut pair = Pair::new(|me| LinksCore::new(network(), me, Rng::new([1; 32])), |_, _| ());
    for at in [0, 1] {
        pair.send(at, Input::Local(record(NAMES[at], |_| ())));
        pair.send(at, Input::Policy(Policy::everybody()))
            .send(at, Input::Limits(LinkLimits::default()));
    }
    let (peer, interest, rtt) = (id("b"), CoreId::Functions, Duration::from_millis(1));
    pair.send(0, Input::Want { interest, peer, addrs: vec![addr(2)] }).wait(1);
    find!(pair.take(0), Output::Dial { addrs, .. } if *addrs == [addr(2)]);
    let up = |peer, side| Input::LinkUp { link: LINK, peer, side, rtt, binding: [7; 32] };
    pair.send(1, up(id("a"), Side::Listener)).send(0, up(peer, Side::Dialer));
    find!(pair.take(1), Output::Connected { link: LINK, .. });
    pair.send(0, Input::EntryChanged(peer)).send(0, Input::LinkRtt { link: LINK, rtt: rtt * 9 });
    pair.send(0, Input::Measured { link: LINK, rtt: rtt * 5 });
    pair.send(0, Input::MinRtt { link: LINK, rtt: rtt * 5 });
    pair.send(0, Input::SendControl { link: LINK, kind: frames::ITEMS, payload: "x".into() });
    find!(pair.take(1), Output::Control { kind: frames::ITEMS, .. });

    let channel = Protocol::Stream.channel(9);
    pair.send(0, Input::Open { link: LINK, channel, protocol: Protocol::Stream });
    pair.send(0, Input::CarriesCalls(channel));
    pair.send(0, Input::Write { channel, head: Head::new(), body: "data".into() });
    find!(pair.take(1), Output::Data { chunk, .. } if chunk == "data");
    pair.send(0, Input::CloseChannel { channel, code: CloseCode::SUCCESS });
    find!(
        pair.send(0, Input::Role(LINK, LinkRole::Quiet)).take(0),
        Output::KeepAlive(LINK, KeepAlive::Busy)
    );
    find!(
        pair.send(0, Input::Unwant { interest, peer }).take(0),
        Output::KeepAlive(LINK, KeepAlive::Quiet)
    );
    find!(pair.send(0, Input::RetireLink { link: LINK }).take(1), Output::Disconnected { .. });
    pair.send(0, Input::CloseLink { link: LINK, code: CloseCode::IDLE });

    let seed = id("c");
    pair.send(0, Input::Steer(Steer::Want(seed))).wait(1);
    pair.send(0, Input::DialFailed { peer: seed, reason: DialError::NoAddress }).wait(1);
    find!(pair.take(0), Output::Unreachable { peer, .. } if *peer == seed);
    pair.send(
        0,
        Input::DialFailed { peer: seed, reason: DialError::Closed(CloseCode::SECRET_MISMATCH) },
    );
    find!(pair.take(0), Output::RefusalsChanged);
    // The refusal no longer keeps the node out, because it waits for a different seed.
    find!(
        pair.send(0, Input::AwaitedSeeds(Some([id("d")].into()))).take(0),
        Output::RefusalsChanged
    );
    assert!(pair.send(0, Input::Lag(Duration::from_secs(1))).take(0).is_empty());
    pair.send(0, Input::Shutdown);
    assert_reached_all(include_str!("../../src/links/events.rs"), ["Input", "Output"]);
}

#[test]
fn link_05_only_the_record_of_a_later_process_challenges_a_link() {
    use links::{Input, Output};
    // The catalog has the record of a process that started at `WALL`.
    for (started, expected) in [(WALL - 1, true), (WALL, false), (WALL + 1, false)] {
        let mut pair = Pair::new(|me| LinksCore::new(network(), me, Rng::new([1; 32])), |_, _| ());
        pair.send(0, Input::Local(record("a", |_| ())));
        pair.send(1, Input::Local(local("b", network(), started).signed().clone()));
        let peer = id("b");
        let interest = CoreId::Functions;
        pair.send(0, Input::Want { interest, peer, addrs: vec![addr(2)] }).wait(1);
        let rtt = Duration::from_millis(1);
        let up = |peer, side| Input::LinkUp { link: LINK, peer, side, rtt, binding: [7; 32] };
        pair.send(1, up(id("a"), Side::Listener)).send(0, up(peer, Side::Dialer));
        find!(pair.take(0), Output::Connected { link: LINK, .. });

        let outputs = pair.send(0, Input::EntryChanged(peer)).take(0);
        let is_challenged =
            outputs.iter().any(|it| matches!(it, Output::KeepAlive(LINK, KeepAlive::Challenged)));
        assert_eq!(is_challenged, expected, "connected to the process of {started}");
    }
}

impl Wired for DiscoveryCore {
    const TIMEOUT: discovery::Input = discovery::Input::Timeout;

    fn env<'a>(now: Now, _: &'a Catalog, paths: &'a Paths) -> discovery::Env<'a> {
        discovery::Env { now, paths }
    }

    fn transmit(output: &discovery::Output, peer: PeerId) -> [Option<discovery::Input>; 2] {
        use discovery::{Input, Output};
        let Output::Send { link, kind, payload } = output.clone() else { return [None, None] };
        let drained = Input::Drained { link, bytes: (wire::HEADER_LEN + payload.len()) as u32 };
        [Some(Input::Frame { peer, link, kind, payload }), Some(drained)]
    }
}

#[test]
fn discovery_searches_gossips_and_departs() {
    use discovery::{Input, Output};
    let announce_interval = Some(Duration::from_secs(2));
    let config = discovery::Config { announce_interval, ..discovery::Config::default() };
    let new = |me| {
        DiscoveryCore::new(config.clone(), network(), me, Rng::new([1; 32]), clock(Instant::ZERO))
    };
    let mut pair = Pair::new(new, |_, _| ());
    for at in [0, 1] {
        pair.send(at, Input::Local(record(NAMES[at], |_| ()))).send(at, Input::Zones(Vec::new()));
    }
    find!(pair.send(0, Input::Search(SearchEvent::Start)).take(0), Output::SearchDue);
    pair.send(0, Input::Search(SearchEvent::Reading(true))).send(0, Input::ReviewSearch);
    find!(pair.take(0), Output::Search(status) if status.looking == Some(true));
    pair.send(0, Input::Found(vec![EndpointAddr { id: id("z"), addrs: [addr(9)].into() }]));
    find!(pair.take(0), Output::Want { peer, .. } if *peer == id("z"));
    pair.send(0, Input::Unreachable { peer: id("z"), foreign: true }).send(0, Input::Retry);

    for (at, side) in [(1, Side::Listener), (0, Side::Dialer)] {
        let entry = record(NAMES[1 - at], |_| ());
        pair.send(at, Input::Connected { peer: entry.id(), link: LINK, side, entry });
    }
    // With this many peers, connections get roles.
    for (request, name) in (1..).zip("c d e f g h i j k l m n".split(' ')) {
        let command = Command::Feed(record(name, |_| ()));
        pair.send(0, Input::Command { request: RequestId(request), command });
    }
    pair.send(0, Input::Cancel(RequestId(1))).wait(3);
    find!(pair.take(1), Output::Changed(peer) if *peer == id("n"));
    find!(pair.take(0), Output::Role(LINK, _));
    pair.send(0, Input::Silent(LINK, true)).send(0, Input::Silent(LINK, false));
    pair.send(0, Input::Suspended(Duration::from_secs(1)));

    let leaving = local("a", network(), WALL + 1).depart(UnixMillis(WALL + 3_000));
    find!(pair.send(0, Input::Depart(leaving)).take(1), Output::Retire(LINK));
    pair.send(0, Input::Disconnected { peer: id("b"), link: LINK, reason: DownReason::Lost });
    find!(pair.take(0), Output::Departed);
    let payload = wire::encode(&(0_u8, local("y", "other".into(), WALL).signed()));
    pair.send(1, Input::Frame { peer: id("a"), link: LINK, kind: frames::ITEMS, payload });
    find!(pair.take(1), Output::Count(_));
    let payload = Bytes::from_static(&[0xff; 9]);
    pair.send(1, Input::Frame { peer: id("a"), link: LINK, kind: frames::ITEMS, payload });
    find!(pair.take(1), Output::Close { code: CloseCode::PROTOCOL_VIOLATION, .. });
    assert_reached_all(include_str!("../../src/discovery/events.rs"), ["Input", "Output"]);
}

#[test]
fn nat_traversal_dials_and_introduces() {
    use reach::{Input, Output};
    let mut core = ReachCore::new(Rng::new([1; 32]));
    let (catalog, policy, mut paths) =
        (Catalog::new(network(), id("a")), Policy::default(), Paths::default());
    let neighbours = [("b", 2), ("c", 3)];
    for (name, host) in neighbours {
        let (link, side) = (LinkId(host.into()), Side::Listener);
        paths.set(id(name), Some(Path { link, rtt: Duration::ZERO, side }));
    }
    let env = |at| reach::Env { now: clock(at), catalog: &catalog, paths: &paths, policy: &policy };
    let mut send = |input| step(&mut core, env(Instant::ZERO), input);
    let arriving = |link, peer, route| {
        Input::Request(Request::Arriving { link, peer, side: Side::Listener, route })
    };
    send(Input::Request(Request::Start {
        config: reach::Config::default(),
        interfaces: [addr(1)].into(),
    }));
    for (name, host) in neighbours {
        let link = LinkId(host.into());
        let entry =
            edited(&mut local(name, network(), WALL), |it| it.set_abilities(Abilities::REACH));
        send(arriving(link, id(name), Route::Direct { remote: addr(host), local: None }));
        find!(send(Input::Connected(link, entry.entry().clone())), Output::Send(to, _) if *to == link);
    }
    // A `CALL` frame, in which `b` asks for an introduction to `c`.
    let channel = ChannelId::driver(1);
    let party = wire::encode(&(id("c"), None::<SocketAddr>, true, false, false));
    let call = [&mosaik_proto::internal::header(51, party.len() as u32)[..], &party].concat();
    send(Input::Channel(channel, ChannelEvent::Accepted(id("b"))));
    find!(
        send(Input::Channel(channel, ChannelEvent::Data(call.into()))),
        Output::Open(LinkId(3), _)
    );
    find!(send(Input::Channel(channel, ChannelEvent::Down(DownReason::Lost))), Output::Close(..));
    let unknown = Route::Tunnel(ChannelId::driver(9));
    find!(send(arriving(LinkId(9), id("d"), unknown)), Output::Steer(Steer::Refuse(LinkId(9))));
    let malformed = Frame { kind: 48, payload: Bytes::new() };
    find!(send(Input::Control(id("b"), LinkId(2), malformed)), Output::CloseLink(LinkId(2), _));
    send(Input::Disconnected(id("b"), LinkId(2), DownReason::Lost));
    send(Input::Closed(LinkId(2)));
    send(Input::PeerChanged(id("b")));
    find!(send(Input::Request(Request::Woke)), Output::Retry);

    find!(send(Input::Dial(id("e"), vec![addr(5)])), Output::Dial(_, addrs) if *addrs == [addr(5)]);
    let mut outputs = send(Input::DialFailed(id("e"), DialError::NoAddress));
    while let Some(at) = core.deadline().filter(|at| *at < Instant::from_millis(60_000)) {
        outputs.extend(step(&mut core, env(at), Input::Timeout));
    }
    find!(outputs, Output::DialFailed(peer, _) if *peer == id("e"));
    step(&mut core, env(Instant::from_millis(60_000)), Input::Shutdown);
    assert_reached_all(include_str!("../../src/reach/events.rs"), ["Input", "Output"]);
}
