//! Tests the exchange of layouts between cores, for calls and for subscriptions.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use mosaik_proto::{
    functions::{CallerConfig, Failure, HandlerConfig, Request},
    groups::{Schema, Shape},
    ids::{CallId, CallerId, ConsumerId, ProducerId},
    internal::{Layout, Layouts},
    limits,
    node::Event,
    streams::{ConsumerConfig, ProducerConfig},
};

use crate::{
    QUICK,
    harness::{World, function, terms},
    result,
};

const SECOND: Duration = Duration::from_secs(1);

fn layouts(number: &str) -> Arc<Layouts> {
    let mut schema = Schema::default();
    schema.insert("value".into(), Shape::Other(number.into()));
    Arc::new(Layouts::new("echo".into(), &[&Layout::new(schema)]))
}

/// Creates a caller of `u64`, and one handler of `i64`.
fn mismatched() -> World {
    let mut world = World::with_caller(&[QUICK], caller_of("u64"));
    serve(&mut world, "i64");
    world
}

fn caller_of(number: &str) -> CallerConfig {
    CallerConfig { layouts: Some(layouts(number)), ..CallerConfig::new(function()) }
}

fn serve(world: &mut World, number: &str) {
    let config = HandlerConfig { layouts: Some(layouts(number)), ..HandlerConfig::new(function()) };
    world.request(1, Request::Serve(config));
}

#[test]
fn fun_26_a_refused_call_is_repeated_once() {
    let mut world = mismatched();
    // Counts the writes.
    world.cut = Some((1, 1_000));
    world.call(1, "a", terms(30_000));
    world.run(limits::CALL_GRACE + SECOND / 10);
    assert!(matches!(result(&world, 1), Err(Failure::OtherType(_))) && world.ran.is_empty());
    assert!(world.cut.is_some_and(|(_, left)| left >= 990), "{:?}", world.cut);
}

#[test]
fn fun_25_matching_types_cost_no_round_trip() {
    let mut plain = World::new(&[QUICK]);
    let mut typed = mismatched();
    serve(&mut typed, "u32");
    for world in [&mut plain, &mut typed] {
        world.call(1, "a", terms(1_000));
        world.run(SECOND);
    }
    assert_eq!(plain.answers, typed.answers);
}

#[test]
fn fun_25_interleaved_calls_of_two_callers_keep_their_types() {
    let mut world = mismatched();
    world.request(0, Request::OpenCaller(CallerId(2), caller_of("i64")));
    let argument = |call: u64| Bytes::from(vec![call as u8; call as usize % 5 * limits::CALL_PART]);
    for call in 1..=20 {
        let caller = CallerId(1 + call % 2);
        let (argument, terms) = (argument(call), terms(30_000));
        world.request(0, Request::Call { call: CallId(call), caller, argument, terms });
    }
    world.run(5 * SECOND);
    assert!((1..=20).all(|call| result(&world, call).is_ok() == (call % 2 == 1)));
    assert_eq!(world.ran.len(), 10);
}

#[test]
fn str_63_only_a_consumer_that_would_misread_the_items_is_refused() {
    let stream = "items".into();
    let producer = ProducerId(1);
    let consumer = ConsumerId(1);
    let mut world = World::new(&[QUICK, QUICK]);
    let config = ProducerConfig { layouts: Some(layouts("u64")), ..ProducerConfig::new(stream) };
    world.step(0, Event::OpenProducer { producer, config });
    world.edit(0, |entry| entry.streams().extend([stream]));
    for (node, number) in [(1, "i64"), (2, "u32")] {
        let config =
            ConsumerConfig { layouts: Some(layouts(number)), ..ConsumerConfig::new(stream) };
        world.step(node, Event::OpenConsumer { consumer, config });
        world.run(2 * SECOND);
    }
    let data = Bytes::from_static(&[0, 1, 7]);
    world.step(0, Event::Offer { producer, items: 1, payload: 1, data });
    world.run(SECOND);
    assert_eq!(world.delivered, [2]);
}
