//! Tests RPC between simulated nodes: which handler runs a call, how often, and what the caller
//! sees.
#![allow(clippy::unwrap_used, reason = "tests")]

mod access;
mod harness;
mod idempotency_keys;
mod layouts;
mod silent_nodes;
mod stress;

use core::time::Duration;

use bytes::Bytes;
use mosaik_proto::{
    Digest,
    discovery::Abilities,
    functions::{Demands, Failure, Request, Returned, Target, Terms},
    ids::{CallId, ConsumerId, ProducerId},
    limits,
    node::Event,
    rng::Rng,
    streams::{self, ConsumerConfig, Predicate, ProducerConfig},
    trace::SpanContext,
    wire::CloseCode,
};
use mosaik_testkit::size;

use self::harness::{Conduct, World, function, idempotent, terms};

const QUICK: Conduct = Conduct::Echo(Duration::from_millis(2));

fn ok(value: &'static str) -> Result<Returned, Failure> {
    Ok(Returned::Ok(Bytes::from_static(value.as_bytes())))
}

fn result(world: &World, call: u64) -> Result<Returned, Failure> {
    world.answers.get(&call).expect("an answer").1.clone()
}

/// FUN-01: the function's result is final. Even an error is not retried on another handler.
#[test]
fn fun_01_the_result_of_the_function_is_final() {
    let mut world = World::new(&[QUICK]);
    world.call(1, "hello", terms(1_000));
    world.call(2, vec![7; limits::CALL_BYTES], terms(30_000));
    world.run(Duration::from_secs(20));
    assert_eq!(result(&world, 1), ok("hello"));
    assert_eq!(result(&world, 2), Ok(Returned::Ok(vec![7; limits::CALL_BYTES].into())));

    let mut world = World::new(&[Conduct::Fails, Conduct::Fails]);
    world.call(1, "no", terms(1_000));
    world.run(Duration::from_secs(2));
    assert_eq!(result(&world, 1), Ok(Returned::Err(Bytes::from_static(b"no"))));
    assert_eq!(world.ran.len(), 1);
}

/// FUN-04: a call skips handlers that refuse it or have withdrawn. It fails only if all refuse, and
/// fails quickly if the refusals are permanent.
#[test]
fn fun_04_another_handler_takes_over() {
    let mut world = World::new(&[QUICK, QUICK, QUICK]);
    let nobody = Demands { require: Predicate::new(|_| false), ..Demands::default() };
    world.serve(1, nobody.clone(), usize::MAX);
    world.request(2, Request::Withdraw(function()));
    world.serve(3, Demands::default(), 1);
    world.call(1, "a", terms(1_000));
    world.call(2, "b", terms(1_000));
    world.run(Duration::from_secs(2));
    assert_eq!([result(&world, 1), result(&world, 2)], [ok("a"), ok("b")]);
    assert!(world.ran.iter().all(|(at, _)| *at == 3) && world.ran.len() == 2);

    let begun = world.nodes.now;
    world.serve(3, nobody, usize::MAX);
    world.call(3, "c", terms(30_000));
    world.run(Duration::from_secs(5));
    assert!(matches!(result(&world, 3), Err(Failure::Rejected(_))));
    assert!(
        world.answers[&3].0 - begun.since(mosaik_proto::time::Instant::ZERO)
            < Duration::from_secs(3)
    );

    // A call retries a handler at capacity until it times out.
    world.serve(3, Demands::default(), 0);
    world.call(4, "d", terms(2_500));
    world.run(Duration::from_secs(5));
    let full = Failure::Rejected(CloseCode::FUNCTION_NO_CAPACITY);
    assert_eq!(result(&world, 4), Err(full));
}

/// FUN-04: without handlers a call waits, and goes out when one appears.
#[test]
fn fun_04_a_call_waits_for_a_handler() {
    let mut world = World::new(&[QUICK]);
    world.announce(1, false);
    world.run(Duration::from_secs(1));
    assert_eq!(world.known, 0);
    world.call(1, "early", terms(10_000));
    world.call(2, "too early", terms(100));
    world.run(Duration::from_secs(1));
    assert_eq!(result(&world, 2), Err(Failure::Unavailable));
    world.announce(1, true);
    world.run(Duration::from_secs(1));
    assert_eq!(result(&world, 1), ok("early"));
}

/// FUN-07: cancelling a call stops its handler. An unresponsive handler causes a timeout, or only a
/// short delay with hedging.
#[test]
fn fun_07_calls_are_cancelled_and_hedged() {
    let mut world = World::new(&[Conduct::Silent]);
    world.call(1, "given up", terms(60_000));
    world.run(Duration::from_millis(100));
    world.request(0, Request::GiveUp(CallId(1)));
    world.call(2, "over", terms(500));
    world.run(Duration::from_secs(1));
    assert_eq!(world.abandoned, [1, 1]);
    assert_eq!(result(&world, 2), Err(Failure::Timeout));
    assert!(!world.answers.contains_key(&1));

    let mut world = World::new(&[Conduct::Silent, Conduct::Silent]);
    let hedge = Some(Duration::from_millis(50));
    world.call(1, "x", Terms { hedge, ..terms(10_000) });
    world.run(Duration::from_millis(20));
    let [(silent, _)] = world.ran[..] else { panic!("one runs") };
    world.conduct = vec![QUICK; 3];
    world.run(Duration::from_secs(1));
    assert_eq!(result(&world, 1), ok("x"));
    assert_eq!(world.abandoned, [silent], "the slower attempt is cancelled");
}

/// FUN-06: calls survive a disconnect at any message. A call with an idempotency key never runs
/// twice, even after a reconnect; an idempotent one may run again on another handler.
#[test]
fn fun_06_cuts_at_every_message() {
    for cut in 0..12 {
        for is_keyed in [false, true] {
            let mut world = World::new(&[QUICK, QUICK]);
            world.call(1, "first", terms(1_000));
            world.run(Duration::from_secs(1));
            let (at, _) = world.ran[0];
            world.cut = Some((at, cut));
            for call in 2..5 {
                let target = Target::Peer(world.id(at));
                let key = is_keyed.then(|| Digest::from_u64(call));
                let target = if key.is_some() { target } else { Target::Best };
                world.call(
                    call,
                    format!("call {call}"),
                    Terms { key, target, ..idempotent(20_000) },
                );
            }
            world.run(Duration::from_secs(25));
            for call in 2..5 {
                let text = format!("call {call}");
                let answer = result(&world, call);
                assert_eq!(answer, Ok(Returned::Ok(text.clone().into())), "cut {cut}, {is_keyed}");
                let runs = world.ran.iter().filter(|(_, argument)| *argument == text).count();
                assert!(runs == 1 || !is_keyed && runs == 2, "cut {cut}: {text} ran {runs} times");
            }
        }
    }
}

/// FUN-06: if a handler dies or stops during a call, the error says that the call may have run. Only
/// an idempotent call without a key moves to another handler.
#[test]
fn fun_06_a_dead_handler_leaves_a_doubt_or_another_run() {
    let cases = [
        (terms(60_000), Err(Failure::Lost)),
        (Terms { key: Some(Digest::from_u64(1)), ..idempotent(60_000) }, Err(Failure::Lost)),
        (idempotent(60_000), ok("x")),
        (Terms { hedge: Some(Duration::from_secs(55)), ..terms(60_000) }, ok("x")),
    ];
    for ((terms, expected), is_killed) in cases.iter().flat_map(|it| [(it, true), (it, false)]) {
        let slow = Conduct::Echo(Duration::from_millis(200));
        let mut world = World::new(&[slow, slow]);
        world.call(1, "x", *terms);
        world.run(Duration::from_millis(50));
        let [(at, _)] = world.ran[..] else { panic!("one runs") };
        if is_killed {
            world.kill(at);
        } else {
            world.request(at, Request::Withdraw(function()));
        }
        world.run(Duration::from_secs(50));
        assert_eq!(result(&world, 1), *expected, "{terms:?}");
        assert_eq!(world.ran.len(), 1 + usize::from(expected.is_ok()));
    }
}

/// INV-FUN-1, FUN-06: under random faults, each call completes once and on time, with its own
/// response or an error. Only a hedged call without a key runs twice.
#[test]
fn fun_06_any_seed() {
    for seed in 0..size::count(150) as u8 {
        let mut rng = Rng::new([seed; 32]);
        let mut world = World::new(&[QUICK, QUICK, Conduct::Echo(Duration::from_millis(70))]);
        let mut hedged = Vec::new();
        for call in 1..=40 {
            let at = 1 + rng.below(3) as usize;
            match rng.below(12) {
                0 => world.lose(at),
                1 => world.cut = Some((at, rng.below(20) as usize)),
                2 => world.conduct[at] = Conduct::Silent,
                3 | 4 => world.conduct[at] = QUICK,
                5 => world.request(at, Request::Withdraw(function())),
                6 => world.serve(at, Demands::default(), 1 + rng.below(3) as usize),
                7 if call > 30 => world.kill(at),
                _ => {}
            }
            let key = rng.chance(500_000).then_some(Digest::from_u64(call));
            let hedge = rng.chance(300_000).then_some(Duration::from_millis(20));
            hedged.extend(hedge.filter(|_| key.is_none()).map(|_| call));
            world.call(call, format!("{call}"), Terms { key, hedge, ..terms(3_000) });
            world.run(Duration::from_millis(rng.below(60)));
        }
        world.run(Duration::from_secs(10));
        for call in 1..=40 {
            let text = Bytes::from(format!("{call}"));
            match result(&world, call) {
                Ok(returned) => assert_eq!(returned, Returned::Ok(text.clone()), "seed {seed}"),
                Err(failure) => {
                    let ran = world.ran.iter().any(|(_, argument)| *argument == text);
                    let says_no = matches!(failure, Failure::Unavailable | Failure::Rejected(_));
                    assert!(!ran || !says_no, "seed {seed}: call {call} ran, and {failure:?}");
                }
            }
            let runs = world.ran.iter().filter(|(_, argument)| *argument == text).count();
            assert!(hedged.contains(&call) || runs <= 1, "seed {seed}: {call} ran {runs} times");
        }
    }
}

#[test]
fn trc_01_only_a_node_that_traces_is_sent_spans_of_calls_and_items() {
    let (span, stream, producer) =
        (SpanContext { trace: [1; 16], span: [2; 8] }, "items".into(), ProducerId(1));
    let mut world = World::new(&[QUICK, QUICK]);
    world.edit(2, |entry| entry.set_abilities(Abilities::OURS.and(Abilities::SPANS)));
    world.step(0, Event::OpenProducer { producer, config: ProducerConfig::new(stream) });
    world.edit(0, |entry| entry.streams().extend([stream]));
    for node in [1, 2] {
        world.step(
            node,
            Event::OpenConsumer { consumer: ConsumerId(1), config: ConsumerConfig::new(stream) },
        );
        world.run(Duration::from_secs(2));
        world.call(
            node as u64,
            "x",
            Terms { span: Some(span), target: Target::Peer(world.id(node)), ..terms(1_000) },
        );
    }
    world.step(0, Event::Streams(streams::Request::Spans { producer, spans: vec![(0, span)] }));
    world.step(
        0,
        Event::Offer { producer, items: 1, payload: 1, data: Bytes::from_static(&[0, 1, 7]) },
    );
    world.run(Duration::from_secs(1));
    assert_eq!((world.ran.len(), world.delivered, world.spans), (2, vec![1, 2], vec![2, 2]));
}
