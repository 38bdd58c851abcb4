//! The cores that applications use: streams, functions, groups and eventual collections.

use std::time::Duration;

use bytes::Bytes;
use mosaik_proto::{
    Digest, PeerId, Resources,
    discovery::Catalog,
    eventual::{self, Replicas},
    functions::{self, FunctionsCore, Ranking, Returned, Terms},
    groups::{self, GroupConfig, GroupKey, GroupsCore},
    ids::{CallId, CallerId, ConsumerId, FunctionId, GroupId, ProducerId, StreamId},
    links::{ChannelEvent, DownReason, Paths},
    rng::Rng,
    streams::{self, ConsumerConfig, Env, ProducerConfig, StreamsCore, item},
    time::Now,
    wire::Head,
};
use mosaik_testkit::peers::id;

use super::harness::{LINK, NAMES, Pair, Wired, assert_reached_all, far};

fn bytes(head: &Head, body: &Bytes) -> Bytes {
    [head.as_slice(), body].concat().into()
}

fn rng(peer: PeerId) -> Rng {
    Rng::new(*peer.as_bytes())
}

fn one_item() -> Bytes {
    let mut batch = Vec::new();
    item::append(&mut batch, b"item");
    batch.into()
}

/// Implements [`Wired`], given the patterns of the three channel outputs and the four inputs.
macro_rules! wired {
    ($core:ty, $timeout:expr, ($from:ident, $id:ident, $head:ident, $body:ident, $code:ident, $chunk:ident, $count:ident, $reason:ident):
        $open:pat => $accepted:expr, $write:pat => $data:expr, $drained:expr, $close:pat => $down:expr) => {
        impl Wired for $core {
            const TIMEOUT: Self::Event = $timeout;

            fn env<'a>(now: Now, catalog: &'a Catalog, paths: &'a Paths) -> Env<'a> {
                Env { now, catalog, paths }
            }

            fn transmit(output: &Self::Action, $from: PeerId) -> [Option<Self::Event>; 2] {
                match output.clone() {
                    $open => [Some($accepted), None],
                    $write => {
                        let $chunk = bytes(&$head, &$body);
                        let $count = $chunk.len() as u32;
                        [Some($data), Some($drained)]
                    }
                    $close => {
                        let $reason = DownReason::Closed($code);
                        [Some($down), None]
                    }
                    _ => [None, None],
                }
            }
        }
    };
}

wired!(StreamsCore, streams::Input::Timeout, (peer, channel, head, body, code, chunk, bytes, reason):
    streams::Output::Open { channel, .. } => streams::Input::Accepted { peer, channel: far(channel) },
    streams::Output::Write { channel, head, body } => streams::Input::Data { channel: far(channel), chunk },
    streams::Input::Drained { channel, bytes },
    streams::Output::Close { channel, code } => streams::Input::ChannelDown { channel: far(channel), reason });
wired!(GroupsCore, groups::CoreInput::Timeout, (peer, channel, head, body, code, chunk, bytes, reason):
    groups::CoreOutput::Open { channel, .. } => groups::CoreInput::Accepted { peer, channel: far(channel) },
    groups::CoreOutput::Write { channel, head, body } => groups::CoreInput::Data { channel: far(channel), chunk },
    groups::CoreInput::Drained { channel, bytes },
    groups::CoreOutput::Close { channel, code } => groups::CoreInput::ChannelDown { channel: far(channel), reason });
wired!(FunctionsCore, functions::Input::Timeout, (peer, id, head, body, code, chunk, bytes, reason):
    functions::Output::Open(_, id) => functions::Input::Channel(far(id), ChannelEvent::Accepted(peer)),
    functions::Output::Write(id, head, body) => functions::Input::Channel(far(id), ChannelEvent::Data(chunk)),
    functions::Input::Channel(id, ChannelEvent::Drained(bytes)),
    functions::Output::Close(id, code) => functions::Input::Channel(far(id), ChannelEvent::Down(reason)));
wired!(Replicas, eventual::Event::Timeout, (peer, id, head, body, code, chunk, bytes, reason):
    eventual::Action::Open(_, id) => eventual::Event::Accepted(peer, far(id)),
    eventual::Action::Write(id, head, body) => eventual::Event::Data(far(id), chunk),
    eventual::Event::Drained(id, bytes),
    eventual::Action::Close(id, code) => eventual::Event::ChannelDown(far(id), reason));

#[test]
fn streams_deliver_flush_and_return_items() {
    use streams::{Input, Output, Report, Request};
    let stream = StreamId::from("items");
    let resources = || Resources::new().with_memory_budget(64 << 20);
    let new = |me| StreamsCore::new(me, rng(me)).with_resources(&resources());
    let mut pair = Pair::new(new, |at, draft| draft.streams().extend((at == 0).then_some(stream)));
    let (producer, consumer) = (ProducerId(1), ConsumerId(1));
    let offer = |producer| Input::Offer { producer, items: 1, payload: 4, data: one_item() };
    pair.send(0, Input::OpenProducer { producer, config: ProducerConfig::new(stream) });
    pair.send(1, Input::OpenConsumer { consumer, config: ConsumerConfig::new(stream) });
    pair.send(1, Input::PeerChanged(id("a")))
        .send(1, Input::Connected { peer: id("a"), link: LINK });
    pair.send(0, Input::MemoryShort).send(0, offer(producer)).wait(1);
    let delivery = find!(pair.take(1), Output::Deliver(it) => it.clone());
    assert_eq!(delivery.data, one_item());

    let subscription = delivery.subscription;
    pair.send(1, Input::Consumed { consumer, subscription, items: 1, bytes: 4 });
    pair.send(0, Input::Request(Request::Await { producer, upto: 1 }));
    find!(pair.take(0), Output::Report(Report::Arrived { upto: 1, .. }));
    find!(pair.send(1, Input::CloseConsumer(consumer)).take(1), Output::Unwant(_));

    let worker = ConsumerId(2);
    let consumer_group = Some("workers".into());
    let config = ConsumerConfig { consumer_group, ..ConsumerConfig::new(stream) };
    pair.send(1, Input::OpenConsumer { consumer: worker, config });
    for at in [0, 1] {
        find!(pair.take(at), Output::CarriesJobs(_));
    }
    pair.send(1, Input::CloseConsumer(worker));

    let consumer = ConsumerId(3);
    let preference = Some(streams::Preference { ranking: Ranking::by_rtt(), producers: 1 }.into());
    let config = ConsumerConfig { preference, ..ConsumerConfig::new(stream) };
    pair.send(1, Input::OpenConsumer { consumer, config }).wait(2);
    find!(pair.take(1), Output::Measure(peer) if *peer == id("a"));
    pair.send(1, Input::CloseConsumer(consumer));
    pair.send(0, Input::Disconnected { peer: id("b"), link: LINK });
    find!(pair.send(0, Input::CloseProducer(producer)).wait(60).take(0), Output::Finished(_));

    let (producer, unread) = (ProducerId(2), StreamId::from("unread"));
    let config = ProducerConfig { undelivered: true, ..ProducerConfig::new(unread) };
    pair.send(0, Input::OpenProducer { producer, config }).send(0, offer(producer));
    find!(pair.send(0, Input::Shutdown).take(0), Output::Undelivered { items: 1, .. });
    assert_reached_all(include_str!("../../src/streams/events.rs"), ["Input", "Output"]);
}

#[test]
fn functions_answer_a_call_and_drain() {
    use functions::{CallerConfig, HandlerConfig, Input, Output, Report, Request};
    let function = FunctionId::from("echo");
    let new = |_| FunctionsCore::new();
    let mut pair =
        Pair::new(new, |at, draft| draft.functions().extend((at == 0).then_some(function)));
    let caller = CallerId(1);
    let serve = Request::Serve(HandlerConfig { max_concurrent: 1, ..HandlerConfig::new(function) });
    let open = Request::OpenCaller(caller, CallerConfig::new(function));
    pair.send(0, Input::Request(serve)).send(1, Input::Request(open));
    pair.send(1, Input::PeerChanged(id("a"))).send(1, Input::Connected(id("a")));
    let terms = Terms::new(Duration::from_secs(5));
    let call = Request::Call { call: CallId(1), caller, argument: "ping".into(), terms };
    pair.send(1, Input::Request(call)).send(1, Input::Packet(LINK));
    let invocation = find!(pair.take(0), Output::Report(Report::Invoke { invocation, argument, .. })
        if argument == "ping" => *invocation);
    let pong = Returned::Ok("pong".into());
    pair.send(0, Input::Request(Request::Answer { invocation, outcome: Ok(pong.clone()) }));
    find!(pair.take(1), Output::Report(Report::Answered { result: Ok(it), .. }) if *it == pong);
    find!(pair.send(1, Input::Measure(id("a"))).take(1), Output::Measured(LINK, _));

    find!(pair.send(0, Input::Request(Request::Drain)).take(0), Output::Report(Report::Drained));
    pair.send(1, Input::Disconnected(id("a"), DownReason::Lost)).wait(1);
    pair.send(1, Input::Request(Request::CloseCaller(caller))).send(1, Input::Shutdown);
    find!(pair.take(1), Output::Unwant(_));
    assert_reached_all(include_str!("../../src/functions/events.rs"), ["Input", "Output"]);
}

#[test]
fn groups_replicate_a_command_and_leave() {
    use groups::{
        CoreInput, CoreOutput, Input, MachineInput, MachineOutput, NodeInput, NodeOutput, Output,
        SearchInput,
    };
    let group = GroupId::from("group");
    let mut pair = Pair::new(|me| GroupsCore::new(me, rng(me)), |_, draft| draft.add_group(group));
    let input = |input| CoreInput::Input { group, input };
    for at in [0, 1] {
        let peer = id(NAMES[1 - at]);
        pair.send(at, CoreInput::Connected { peer, link: LINK, binding: [7; 32] });
        pair.send(at, input(Input::Join(GroupConfig::new(group, Digest::from("key")).into())));
        pair.send(at, CoreInput::PeerChanged(peer));
    }
    pair.wait(10).send(0, input(Input::Execute { first: 0, count: 1, data: one_item() })).wait(1);
    for at in [0, 1] {
        find!(pair.take(at), CoreOutput::Output { output: Output::Apply(it), .. } if it.data == one_item());
    }
    pair.send(0, input(MachineInput::Probe(id("b")).into()));
    find!(
        pair.take(0),
        CoreOutput::Output { output: Output::Machine(MachineOutput::Silence { .. }), .. }
    );

    let lone = GroupId::from("lone");
    let join = Input::Join(GroupConfig::new(lone, Digest::from("key")).into());
    pair.send(0, SearchInput::SeedsConfirmed(0).into());
    pair.send(0, CoreInput::Input { group: lone, input: join }).wait(10);
    find!(pair.take(0), CoreOutput::Node(NodeOutput::ConfirmSeeds));
    pair.send(0, NodeInput::LeaveWithin(Duration::from_secs(10)).into());
    find!(pair.send(0, CoreInput::Shutdown).wait(30).take(0), CoreOutput::Left);
    pair.send(1, CoreInput::Disconnected { peer: id("a") });
    assert_reached_all(include_str!("../../src/groups/events.rs"), ["CoreInput", "CoreOutput"]);
}

#[test]
fn eventual_collections_replicate_a_write_and_leave() {
    use eventual::{Action, Config, Event, Input, Report, Write};
    let collection = GroupId::from("collection");
    let mut pair =
        Pair::new(|me| Replicas::new(me, rng(me)), |_, draft| draft.add_group(collection));
    let input = |input| Event::Input(collection, input);
    for at in [0, 1] {
        let peer = id(NAMES[1 - at]);
        pair.send(at, Event::Search { looking: false, seeds_until: None });
        pair.send(at, Event::Connected { peer, link: LINK, binding: [7; 32] });
        pair.send(at, input(Input::Open(Config::new(GroupKey::from_secret("key")).into())));
        pair.send(at, Event::PeerChanged(peer)).send(at, input(Input::Watch(true)));
    }
    pair.wait(5).send(0, input(Input::Write(vec![Write::Add(5)]))).wait(1);
    find!(pair.take(1), Action::Report(_, Report::Changes(_)));
    find!(pair.send(0, Event::Shutdown).wait(30).take(0), Action::Left);
    pair.send(1, Event::Disconnected(id("a")));
    assert_reached_all(include_str!("../../src/eventual/events.rs"), ["Event", "Action"]);
}
