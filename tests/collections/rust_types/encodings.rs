//! Values, items, jobs and calls are read as they were written, or their write fails.

use std::{fmt::Debug, net::IpAddr};

use mosaik::{
    Bytes, Cbor, Datum,
    collections::{Map, Queue},
    proto::limits::NESTING,
};
use mosaik_sim::Role;
use serde::{Deserialize, Serialize};

use super::server;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Origin<A> {
    from: A,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Login<A> {
    #[serde(flatten)]
    origin: Option<Origin<A>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Filter {
    All,
    Not(Box<Self>),
}

fn filter(depth: usize) -> Filter {
    (0..depth).fold(Filter::All, |inner, _| Filter::Not(inner.into()))
}

/// Writes a value to a map, a queue, a stream and a function, and checks what each of them reads.
fn check<D: Datum + Clone + Debug + PartialEq + Sync + Unpin>(value: &D, is_written: bool) {
    let (mut sim, _, a) = server(1);
    let b = sim.add_node(Role::Client, |builder| builder);
    let b = sim.start(b);
    let expected = is_written.then(|| value.clone());

    let map = Map::<u8, D>::new(&a, "values");
    let written = sim.wait(map.insert(1, value.clone())).ok();
    assert_eq!(written.map(|_| map.get(&1).expect("inserted")), expected);

    let queue = Queue::<D>::new(&a, "jobs");
    let pushed = sim.wait(queue.push(value.clone())).ok();
    let job = pushed.map(|_| D::clone(&sim.wait(queue.worker(1).next()).expect("pushed")));
    assert_eq!(job, expected);

    let producer = a.streams().producer::<D>().with_stream_id("items").build();
    let Ok(producer) = producer else { panic!("the stream already has a producer") };
    let mut consumer = b.streams().consumer::<D>().with_stream_id("items").build();
    sim.wait(producer.when().subscribed());
    let sent = sim.wait(producer.send(value.clone())).ok();
    assert_eq!(sent.map(|_| sim.wait(consumer.next()).expect("sent")), expected);

    let handler = a.functions().handler().with_function_id("echo");
    let _handler = handler.serve(|it: D, _| async move { Ok::<_, String>(it) }).expect("served");
    let caller = b.functions().caller::<D, D, String>().with_function_id("echo").build();
    assert_eq!(sim.wait(caller.call(value.clone())).ok(), expected);
}

#[test]
fn wire_10_a_flattened_option_is_kept_or_refused_by_every_writer() {
    check(&Cbor(Login { origin: Some(Origin { from: IpAddr::from([192, 0, 2, 7]) }) }), true);
    check(&Cbor(Login { origin: Some(Origin { from: 5_u128 }) }), false);
}

#[test]
fn wire_12_every_writer_has_the_same_limit_of_nesting() {
    check(&filter(NESTING), true);
    check(&filter(NESTING + 1), false);
}

/// A request as a program without the limit would send it.
struct Unchecked(Bytes);

impl Datum for Unchecked {
    type EncodeError = std::convert::Infallible;
    type DecodeError = std::convert::Infallible;

    fn encode(&self) -> Result<Bytes, Self::EncodeError> {
        Ok(self.0.clone())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Self::DecodeError> {
        Ok(Self(Bytes::copy_from_slice(bytes)))
    }
}

#[test]
fn wire_12_a_handler_refuses_a_deep_request_and_serves_the_next() {
    let (mut sim, _, a) = server(1);
    let b = sim.add_node(Role::Client, |builder| builder);
    let b = sim.start(b);
    let handler = a.functions().handler().with_function_id("search");
    let _handler = handler.serve(|_: Filter, _| async { Ok::<u8, String>(1) }).expect("served");
    let caller = b.functions().caller::<Unchecked, u8, String>().with_function_id("search").build();
    let request = |depth| Unchecked([vec![1; depth], vec![0]].concat().into());

    assert!(sim.wait(caller.call(request(50_000))).is_err());
    assert_eq!(sim.wait(caller.call(request(100))).ok(), Some(1));
}
