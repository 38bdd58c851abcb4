//! The released wrappers: each passes its events to its core, and returns what its actions can express.

use std::{fmt::Debug, time::Duration};

use mosaik_proto::{
    Core, CoreId, Digest, Outbox,
    discovery::{self, Catalog, Command, EndpointAddr, PeerEntry},
    eventual, groups,
    ids::{ProducerId, RequestId, Side, TicketClass},
    links::{self, Paths},
    node, raft,
    rng::Rng,
    streams,
    tickets::{Expiration, InvalidTicket, TicketValidator, Zone},
    time::{Instant, Now},
};
use mosaik_testkit::peers::{clock, entry, id, network};

use super::harness::{LINK, step};

const PRODUCER: ProducerId = ProducerId(1);

struct AnyTicket;

impl TicketValidator for AnyTicket {
    fn class(&self) -> TicketClass {
        "any".into()
    }

    fn signature(&self) -> Digest {
        "any".into()
    }

    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(Expiration::Never)
    }
}

fn now() -> Now {
    clock(Instant::ZERO)
}

fn rng() -> Rng {
    Rng::new([1; 32])
}

/// Gives each event to a wrapper and its input to a core, and compares their deadlines and outputs.
/// Returns the outputs that only the core has.
fn compare<'a, W, C>(
    wrapper: &mut W,
    core: &mut C,
    env: C::Env<'a>,
    events: Vec<(W::Event, C::Event)>,
) -> Vec<C::Action>
where
    C: Core<Event: Debug, Action: Debug>,
    W: Core<
            Env<'a> = C::Env<'a>,
            Event: Debug,
            Action: Debug + TryFrom<C::Action, Error = C::Action>,
        >,
{
    let mut others = Vec::new();
    let mut compared = 0;
    for (event, input) in events {
        let mut expected = Vec::new();
        for output in step(core, env, input) {
            match W::Action::try_from(output) {
                Ok(action) => expected.push(action),
                Err(other) => others.push(other),
            }
        }
        assert_eq!(format!("{:?}", step(wrapper, env, event)), format!("{expected:?}"));
        assert_eq!(wrapper.deadline(), core.deadline());
        compared += expected.len();
    }
    assert!(compared > 0, "the events cause no action");
    others
}

#[test]
fn links_wraps_its_core() {
    use links::{Event, Input, Interest};
    let mut wrapper = links::Links::new(network(), id("m"), rng());
    let mut core = links::LinksCore::new(network(), id("m"), rng());
    let catalog = Catalog::new(network(), id("m"));
    let peer = id("x");
    let addrs = vec![([10, 0, 0, 1], 1).into()];
    let rtt = Duration::from_millis(1);
    let events = vec![
        (Event::Local(entry("m")), Input::Local(entry("m"))),
        (
            Event::Want { interest: Interest::Streams, peer, addrs: addrs.clone() },
            Input::Want { interest: CoreId::Streams, peer, addrs },
        ),
        (
            Event::LinkUp { link: LINK, peer, side: Side::Dialer, rtt, binding: [1; 32] },
            Input::LinkUp { link: LINK, peer, side: Side::Dialer, rtt, binding: [1; 32] },
        ),
        (Event::Shutdown, Input::Shutdown),
    ];
    compare(&mut wrapper, &mut core, links::Env { now: now(), catalog: &catalog }, events);
    let interests = [Interest::Discovery, Interest::Streams, Interest::Groups];
    assert_eq!(interests.map(CoreId::from), [CoreId::Discovery, CoreId::Streams, CoreId::Groups]);
}

#[test]
fn discovery_wraps_its_core() {
    use discovery::{Config, Event, Input};
    let mut wrapper =
        discovery::Discovery::new(Config::default(), network(), id("m"), rng(), now());
    let mut core =
        discovery::DiscoveryCore::new(Config::default(), network(), id("m"), rng(), now());
    let env = discovery::Env { now: now(), paths: &Paths::default() };
    let request = RequestId(1);
    let dial = || Command::Dial(vec![EndpointAddr::from(id("x"))]);
    let peer = id("x");
    let events = vec![
        (Event::Local(entry("m")), Input::Local(entry("m"))),
        (Event::Command { request, command: dial() }, Input::Command { request, command: dial() }),
        (
            Event::Connected { peer, link: LINK, side: Side::Dialer, entry: entry("x") },
            Input::Connected { peer, link: LINK, side: Side::Dialer, entry: entry("x") },
        ),
    ];
    compare(&mut wrapper, &mut core, env, events);
    assert!(wrapper.catalog().get(&peer).is_some());

    let zone = discovery::Presence {
        zone: Zone::new("zone", AnyTicket),
        streams: ["s".into()].into(),
        groups: [].into(),
        functions: [].into(),
    };
    wrapper.enter_zones(env, vec![zone.clone()], &mut Outbox::new());
    step(&mut core, env, Input::Zones(vec![zone]));
    assert!(format!("{wrapper:?}").contains(&format!("{core:?}")), "both have the same state");
}

#[test]
fn streams_wraps_its_core_and_queues_its_reports() {
    use streams::{Event, Input, ProducerConfig, Report, Request};
    let mut wrapper = streams::Streams::new(id("m"), rng());
    let mut core = streams::StreamsCore::new(id("m"), rng());
    let catalog = Catalog::new(network(), id("m"));
    let env = streams::Env { now: now(), catalog: &catalog, paths: &Paths::default() };
    let config = || ProducerConfig::new("s".into());
    let events = vec![(
        Event::OpenProducer { producer: PRODUCER, config: config() },
        Input::OpenProducer { producer: PRODUCER, config: config() },
    )];
    compare(&mut wrapper, &mut core, env, events);

    wrapper.request(env, Request::Await { producer: PRODUCER, upto: 0 }, &mut Outbox::new());
    assert_eq!(wrapper.report(), Some(Report::Arrived { producer: PRODUCER, upto: 0 }));
    assert_eq!(wrapper.report(), None);
}

#[test]
fn groups_wraps_its_core_and_queues_its_reports() {
    use groups::{CoreInput, CoreOutput, Event, Fact, GroupConfig, Input};
    let mut wrapper = groups::Groups::new(id("m"), rng());
    let mut core = groups::GroupsCore::new(id("m"), rng());
    let catalog = Catalog::new(network(), id("m"));
    let env = groups::Env { now: now(), catalog: &catalog, paths: &Paths::default() };
    let group = Digest::from("group");
    let join = || Input::Join(Box::new(GroupConfig::new(group, Digest::from("secret"))));
    let events = vec![
        (Event::Input { group, input: join() }, CoreInput::Input { group, input: join() }),
        (Event::Timeout, CoreInput::Timeout),
    ];
    let mut outputs = compare(&mut wrapper, &mut core, env, events);

    let probe = || Fact::Probe { group, peer: id("x") };
    wrapper.learn(env, probe(), &mut Outbox::new());
    outputs.extend(step(&mut core, env, CoreInput::Fact(probe())));
    find!(outputs, CoreOutput::Report(_));
    for output in outputs {
        if let CoreOutput::Report(report) = output {
            assert_eq!(wrapper.report(), Some(report));
        }
    }
    assert_eq!(wrapper.report(), None);
}

#[test]
fn raft_wraps_its_core() {
    use raft::{Config, Event, Input, Seat, SeatId};
    let config = Config::new(Seat { peer: id("m"), id: SeatId([1; 16]) });
    let mut wrapper = raft::Raft::found(config.clone(), rng(), Instant::ZERO).thrifty();
    let mut core = raft::RaftCore::found(config, rng(), Instant::ZERO).thrifty();
    let Input::Propose { kind, count, origin, data, asker } = Input::command("a") else {
        panic!("a command is a proposal");
    };
    for (event, input) in [
        (Event::Timeout, Input::Timeout),
        (Event::Propose { kind, count, origin, data, asker }, Input::command("a")),
        (Event::Read { id: 1 }, Input::Read { id: 1 }),
    ] {
        assert_eq!(step(&mut wrapper, Instant::ZERO, event), step(&mut core, Instant::ZERO, input));
        assert_eq!(wrapper.deadline(), core.deadline());
    }
    assert_eq!(wrapper.log().commands(), 1);
    assert_eq!(format!("{wrapper:?}"), format!("Raft({core:?})"));
}

/// `Node::step` returns what the core does, and `Node::handle` only the actions among that.
#[test]
fn node_wraps_its_core_and_handle_discards_its_reports() {
    use node::{Config, Event, Node, NodeCore, Output};
    let new = || Node::new(Config::default(), network(), id("m"), [1; 32], now());
    let mut handled = new();
    let mut stepped = new();
    let mut core = NodeCore::new(Config::default(), network(), id("m"), [1; 32], now());
    let replica = Box::new(eventual::Config::new(groups::GroupKey::from_secret("key")));
    let mut reports = Vec::new();
    for event in [
        Event::LocalEntry(entry("m")),
        Event::OpenProducer {
            producer: PRODUCER,
            config: streams::ProducerConfig::new("s".into()),
        },
        Event::Streams(streams::Request::Await { producer: PRODUCER, upto: 0 }),
        Event::CloseProducer(PRODUCER),
        Event::Eventual { collection: "map".into(), input: eventual::Input::Open(replica) },
    ] {
        let outputs = step(&mut core, now(), event.clone());
        let mut out = Outbox::new();
        stepped.step(now(), event.clone(), &mut out);
        assert_eq!(format!("{:?}", Vec::from_iter(out.drain())), format!("{outputs:?}"));

        let mut actions = Vec::new();
        for output in outputs {
            match output {
                Output::Action(action) => actions.push(action),
                report => reports.push(report),
            }
        }
        assert_eq!(format!("{:?}", step(&mut handled, now(), event)), format!("{actions:?}"));
        assert_eq!(handled.deadline(), core.deadline());
    }
    let [Output::Streams(arrived), rest @ ..] = &reports[..] else { panic!("{reports:?}") };
    assert_eq!(*arrived, streams::Report::Arrived { producer: PRODUCER, upto: 0 });
    assert!(!rest.is_empty(), "the collection reports that it is open");
    assert!(rest.iter().all(|report| matches!(report, Output::Eventual { .. })), "{rest:?}");
}
