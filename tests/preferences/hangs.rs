//! FUN-23: calls leave a handler whose function hangs, even a preferred one.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use futures::{FutureExt as _, StreamExt as _, future::join_all, stream};
use mosaik::functions::{Caller, Handler};

use super::star::{Star, secs};
use crate::common::simulated_nodes::Nodes;

const NEAR: usize = 0;
const FAR: usize = 1;
/// A delay in seconds that outlasts every test.
const HANG: u64 = 100_000;

type Call = fn(&mut Sites) -> Option<usize>;

#[derive(Clone, Copy, Debug)]
enum Form {
    Unary,
    Stream,
    Upload,
}

/// A preferred handler and a fallback, which respond with their positions after a delay.
struct Sites {
    caller: Caller<(), usize, ()>,
    _handlers: Vec<Handler<(), usize, ()>>,
    delays: [Arc<AtomicU64>; 2],
    star: Star,
}

impl Sites {
    fn new(form: Form) -> Self {
        Self::with_slots(form, None)
    }

    fn with_slots(form: Form, slots: Option<usize>) -> Self {
        let mut star = Star::new(&[2, 40]);
        let delays: [Arc<AtomicU64>; 2] = Default::default();
        let mut handlers = Vec::new();
        for (number, server) in star.servers.iter().enumerate() {
            let network = server.network.clone();
            let delay = Arc::clone(&delays[number]);
            let respond = move || {
                let network = network.clone();
                let delay = secs(delay.load(SeqCst));
                async move { network.local().sleep(delay).await.then_some(number).ok_or(()) }
            };
            let mut builder = server.network.functions().handler().with_function_id("where");
            if let Some(slots) = slots {
                builder = builder.with_max_concurrent(slots);
            }
            let handler = match form {
                Form::Unary => builder.with_keyed_timeout(secs(1)).serve(move |(), _| respond()),
                Form::Stream => builder
                    .serve_stream(move |(), _| stream::once(respond()).chain(stream::pending())),
                Form::Upload => builder.serve_upload(move |_, _| respond()),
            };
            handlers.push(handler.expect("served"));
        }
        let near = star.peers()[NEAR];
        let caller = star.caller(|all| all.prefer(move |peer| u32::from(peer.id() != near)));
        Self { caller, _handlers: handlers, delays, star }
    }

    fn set_delay(&self, server: usize, seconds: u64) {
        self.delays[server].store(seconds, SeqCst);
    }

    fn call(&mut self) -> Option<usize> {
        self.star.sim.wait(self.caller.call_with_timeout((), secs(1))).ok()
    }

    fn without_preference(mut self) -> Self {
        self.caller = self.star.caller(|all| all);
        self
    }

    /// Replaces the caller with a default one, after a pause in which the function has no caller.
    fn renew_caller(&mut self, pause: Duration) {
        let functions = self.star.client.network.functions();
        self.caller = functions.caller().with_function_id("unused").build();
        self.star.sim.pass(pause);
        self.caller = functions.caller().with_function_id("where").build();
    }

    fn call_once(&mut self) -> Option<usize> {
        let key = format!("{:?}", self.star.sim.now());
        self.star.sim.wait(self.caller.call_once(key.as_str(), ())).ok()
    }

    fn call_and_drop(&mut self) -> Option<usize> {
        self.star.sim.within(Duration::from_millis(100), self.caller.call(()))?.ok()
    }

    fn first_item(&mut self) -> Option<usize> {
        self.star.sim.within(secs(1), self.caller.stream(()).next())??.ok()
    }

    fn upload(&mut self) -> Option<usize> {
        self.star.sim.within(secs(1), self.caller.upload(stream::iter([()])))?.ok()
    }

    /// Starts 40 calls, five a second, and returns which server has answered each.
    fn overlapping_calls(&mut self) -> Vec<Option<usize>> {
        let mut calls = Vec::new();
        for _ in 0..40 {
            let caller = self.caller.clone();
            calls.push(self.star.sim.spawn(async move { caller.call(()).await.ok() }));
            self.star.sim.pass(Duration::from_millis(200));
        }
        self.star.sim.wait(join_all(calls))
    }
}

#[test]
fn calls_leave_a_handler_that_hangs_and_return_when_it_recovers() {
    let kinds: [(Form, Call); 5] = [
        (Form::Unary, Sites::call),
        (Form::Unary, Sites::call_once),
        (Form::Unary, Sites::call_and_drop),
        (Form::Stream, Sites::first_item),
        (Form::Upload, Sites::upload),
    ];
    for (kind, (form, call)) in kinds.into_iter().enumerate() {
        let mut sites = Sites::new(form);
        sites.set_delay(NEAR, HANG);
        let failed = (0..22).filter(|_| call(&mut sites).is_none()).count();
        assert_eq!(failed, 2, "kind {kind}");
        sites.set_delay(NEAR, 0);
        sites.star.sim.pass(secs(2));
        assert!((0..5).all(|_| call(&mut sites) == Some(NEAR)), "kind {kind}");
    }
}

#[test]
fn timeouts_count_even_if_they_are_shorter_than_the_usual_wait() {
    let mut sites = Sites::new(Form::Unary);
    sites.set_delay(NEAR, 3);
    assert_eq!(sites.star.sim.wait(sites.caller.call(())).ok(), Some(NEAR));
    sites.set_delay(NEAR, HANG);
    assert_eq!((0..10).filter(|_| sites.call().is_none()).count(), 2);
}

/// The cost of a handler does not help here: it ignores streams, and decays between rare calls.
#[test]
fn callers_without_a_preference_leave_a_handler_that_hangs() {
    let kinds: [(Form, Call); 3] = [
        (Form::Unary, Sites::call),
        (Form::Stream, Sites::first_item),
        (Form::Upload, Sites::upload),
    ];
    for (form, call) in kinds {
        let mut sites = Sites::new(form).without_preference();
        sites.set_delay(NEAR, HANG);
        let mut failed = 0;
        for _ in 0..6 {
            failed += usize::from(call(&mut sites).is_none());
            sites.star.sim.pass(secs(20));
        }
        assert_eq!(failed, 2, "{form:?}");
    }
}

#[test]
fn overlapping_calls_leave_before_the_first_timeout() {
    let mut sites = Sites::new(Form::Unary);
    assert_eq!(sites.call(), Some(NEAR));
    sites.set_delay(NEAR, HANG);
    let servers = sites.overlapping_calls();
    assert!(servers.iter().flatten().count() >= 30, "{servers:?}");
}

#[test]
fn calls_find_the_first_handler_to_recover_from_a_common_outage() {
    let mut sites = Sites::new(Form::Unary);
    sites.set_delay(NEAR, HANG);
    sites.set_delay(FAR, HANG);
    assert!((0..10).all(|_| sites.call().is_none()));
    sites.set_delay(FAR, 0);
    assert!((0..10).filter(|_| sites.call().is_none()).count() <= 1);
}

#[test]
fn a_slow_handler_keeps_its_calls_even_if_some_are_dropped_early() {
    let mut sites = Sites::new(Form::Unary);
    sites.set_delay(NEAR, 3);
    assert_eq!(sites.overlapping_calls(), [Some(NEAR); 40]);
    assert!((0..5).all(|_| sites.call_and_drop().is_none()));
}

#[test]
fn streams_that_are_quiet_from_the_start_stay_with_the_preferred_handler() {
    let mut sites = Sites::new(Form::Stream);
    sites.set_delay(NEAR, HANG);
    let mut streams = Vec::new();
    for _ in 0..6 {
        streams.push(sites.caller.stream(()));
        sites.star.sim.pass(secs(3));
    }
    assert!(streams.iter_mut().all(|stream| stream.next().now_or_never().is_none()));
}

#[test]
fn calls_wait_for_a_full_handler_rather_than_go_to_one_that_hangs() {
    for (form, is_keyed) in
        [(Form::Unary, false), (Form::Unary, true), (Form::Stream, false), (Form::Upload, false)]
    {
        let mut sites = Sites::with_slots(form, Some(2)).without_preference();
        sites.set_delay(NEAR, HANG);
        let caller = sites.caller.clone();
        let call = async |number: u32| match form {
            Form::Unary if is_keyed => caller.call_once(number.to_string().as_str(), ()).await.ok(),
            Form::Unary => caller.call(()).await.ok(),
            Form::Stream => caller.stream(()).next().await?.ok(),
            Form::Upload => caller.upload(stream::iter([()])).await.ok(),
        };
        let mut burst =
            |first| sites.star.sim.within(secs(2), join_all((first..first + 5).map(&call)));
        assert_ne!(burst(0), Some(vec![Some(FAR); 5]));
        for first in [5, 10] {
            assert_eq!(burst(first), Some(vec![Some(FAR); 5]), "{form:?}, keyed: {is_keyed}");
        }
    }
}

#[test]
fn fun_24_a_new_caller_for_each_call_leaves_a_handler_that_hangs_and_returns() {
    let kinds: [(Form, Call, u64); 5] = [
        (Form::Unary, Sites::call, 1),
        (Form::Unary, Sites::call_once, 1),
        (Form::Stream, Sites::first_item, 1),
        (Form::Upload, Sites::upload, 1),
        (Form::Unary, Sites::call, 200),
    ];
    for (kind, (form, call, pause)) in kinds.into_iter().enumerate() {
        let mut sites = Sites::new(form);
        let call = |sites: &mut Sites| {
            sites.renew_caller(secs(pause));
            call(sites)
        };
        sites.set_delay(NEAR, HANG);
        assert_eq!((0..22).filter(|_| call(&mut sites).is_none()).count(), 2, "kind {kind}");
        sites.set_delay(NEAR, 0);
        assert!((0..3).all(|_| call(&mut sites) == Some(NEAR)), "kind {kind}");
    }
}

#[test]
fn fun_24_a_busy_caller_causes_no_trials_by_a_quiet_one() {
    let mut sites = Sites::new(Form::Unary);
    let far = sites.star.peers()[FAR];
    let busy = sites.star.caller(|all| all.prefer(move |peer| u32::from(peer.id() != far)));
    sites.set_delay(NEAR, HANG);
    for round in 0..6 {
        assert_eq!(sites.call(), (round >= 2).then_some(FAR));
        sites.star.sim.wait(join_all((0..25).map(|_| busy.call(()))));
        sites.star.sim.pass(secs(3));
    }
}
