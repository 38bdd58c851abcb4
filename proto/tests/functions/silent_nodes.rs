//! FUN-15: calls to a node that is dead or paused, while its connection still stands.

use core::time::Duration;

use mosaik_proto::{
    Digest,
    functions::{Demands, Failure, Form, HandlerConfig, Request, Target, Terms},
    node::Event,
    time::Instant,
};

use crate::{
    QUICK,
    harness::{Conduct, World, function, idempotent, terms},
    ok, result,
};

const SECOND: Duration = Duration::from_secs(1);
const SLOW: Conduct = Conduct::Echo(Duration::from_secs(10));

/// Creates two handlers, and lets `call` make a call that goes to the first, which is paused.
fn call_paused(conduct: [Conduct; 2], call: impl FnOnce(&mut World)) -> World {
    let mut world = World::new(&conduct);
    world.announce(2, false);
    world.run(SECOND);
    world.pause(1);
    call(&mut world);
    world.announce(2, true);
    world
}

fn idempotent_call(world: &mut World) {
    world.call(1, "a", idempotent(60_000));
}

fn ran_on(world: &World) -> Vec<usize> {
    world.ran.iter().map(|(node, _)| *node).collect()
}

#[test]
fn fun_15_a_call_fails_over_and_later_calls_avoid_the_node_until_it_responds() {
    let mut world = call_paused([QUICK, SLOW], idempotent_call);
    world.run(SECOND * 7 / 10);
    assert_eq!(ran_on(&world), [2]);
    // The silent node would now be the cheaper choice.
    (2..50).for_each(|call| world.call(call, "b", terms(60_000)));
    world.run(SECOND / 10);
    assert_eq!(ran_on(&world), [2; 49]);

    world.resume(1);
    world.run(SECOND / 10);
    assert_eq!(result(&world, 1), ok("a"), "the first attempt is still valid");
    assert_eq!(world.abandoned, [2]);
    world.call(50, "c", terms(60_000));
    world.run(SECOND / 10);
    assert_eq!(result(&world, 50), ok("c"));
}

#[test]
fn fun_15_a_plain_call_waits_for_its_silent_node_while_later_calls_avoid_it() {
    let mut world = call_paused([QUICK, SLOW], |world| world.call(1, "a", terms(60_000)));
    world.run(SECOND * 7 / 10);
    (2..50).for_each(|call| world.call(call, "b", terms(60_000)));
    world.run(SECOND);
    assert_eq!(ran_on(&world), [2; 48]);
    world.resume(1);
    world.run(SECOND / 10);
    assert_eq!((result(&world, 1), world.ran.len()), (ok("a"), 49));
}

#[test]
fn fun_16_silent_disconnected_and_draining_handlers_are_not_available() {
    let mut world = call_paused([QUICK, QUICK], idempotent_call);
    world.run(SECOND / 10);
    assert_eq!(world.known, 2);
    world.run(SECOND);
    assert_eq!(world.known, 1);
    world.resume(1);
    world.run(SECOND / 10);
    assert_eq!(world.known, 2);
    world.kill(1);
    world.run(SECOND / 100);
    assert_eq!(world.known, 1);
    world.request(2, Request::Drain);
    world.run(SECOND / 100);
    assert_eq!(world.known, 0);
}

#[test]
fn fun_15_a_slow_handler_keeps_its_call_and_an_idle_caller_sends_no_probes() {
    let mut world = World::new(&[SLOW, SLOW]);
    idempotent_call(&mut world);
    world.run(11 * SECOND);
    assert_eq!((result(&world, 1), world.ran.len()), (ok("a"), 1));

    world.conduct = vec![QUICK; 3];
    assert!(core::mem::take(&mut world.probed).len() > 10);
    for call in 2..200 {
        world.call(call, "b", terms(1_000));
        world.run(SECOND / 50);
    }
    world.run(10 * SECOND);
    assert!(world.probed.is_empty(), "{:?}", world.probed);
}

#[test]
fn fun_15_streams_and_uploads_stay_with_their_handler() {
    for fed in [false, true] {
        let form = Form { fed, streamed: !fed };
        let mut world = call_paused([QUICK, QUICK], |world| {
            idempotent_call(world);
            world.call(2, "stream", Terms { form, ..terms(3_000) });
        });
        let config = HandlerConfig { form, max_concurrent: 9, ..HandlerConfig::new(function()) };
        world.request(2, Request::Serve(config));
        world.run(4 * SECOND);
        assert_eq!((result(&world, 2), world.known), (Err(Failure::Timeout), 1));
    }
}

#[test]
fn fun_15_keyed_and_addressed_calls_stay_with_their_handler() {
    let mut world = call_paused([QUICK, QUICK], |world| {
        world.call_once(1, "keyed", Digest::from_u64(1), 3_000);
        world.call(2, "addressed", Terms { target: Target::Peer(world.id(1)), ..terms(3_000) });
    });
    world.run(4 * SECOND);
    assert!((1..=2).all(|call| result(&world, call) == Err(Failure::Timeout)));
    world.call_once(5, "keyed", Digest::from_u64(1), 3_000);
    world.call_once(6, "new key", Digest::from_u64(2), 3_000);
    world.run(SECOND);
    assert_eq!(world.ran, [(2, "new key".into())]);
}

#[test]
fn fun_15_a_stuck_call_queues_for_a_full_handler_unless_its_node_returns() {
    for returns in [false, true] {
        let mut world = call_paused([SLOW, QUICK], idempotent_call);
        world.serve(2, Demands::default(), 0);
        world.run(2 * SECOND);
        if returns {
            world.resume(1);
        }
        world.run(SECOND);
        world.serve(2, Demands::default(), 1);
        world.run(SECOND);
        assert_eq!(ran_on(&world), [if returns { 1 } else { 2 }]);
    }
}

#[test]
fn fun_15_the_loss_of_the_silent_node_starts_no_third_attempt() {
    let mut world = World::new(&[SLOW, SLOW, SLOW]);
    idempotent_call(&mut world);
    world.run(SECOND);
    let first = world.ran[0].0;
    world.pause(first);
    world.run(SECOND);
    world.kill(first);
    world.run(11 * SECOND);
    assert_eq!((result(&world, 1), world.ran.len()), (ok("a"), 2));
}

#[test]
fn fun_15_calls_with_short_timeouts_find_a_silent_node() {
    let mut world = call_paused([QUICK, QUICK], |world| world.call(1, "a", terms(200)));
    world.request(2, Request::Withdraw(function()));
    world.run(SECOND);
    world.call(2, "b", terms(200));
    world.run(SECOND);
    assert!(matches!(result(&world, 2), Err(Failure::Rejected(_))), "it was not sent there");
}

#[test]
fn fun_15_a_paused_caller_suspects_nobody() {
    for offset in (0..400).step_by(7) {
        let mut world = World::new(&[SLOW, SLOW]);
        idempotent_call(&mut world);
        world.run(Duration::from_millis(offset));
        world.pause(0);
        world.run(3 * SECOND);
        world.resume(0);
        world.run(8 * SECOND);
        assert_eq!((result(&world, 1), world.ran.len()), (ok("a"), 1), "after {offset} ms");
    }
}

#[test]
fn fun_15_detection_follows_the_round_trip_time_but_not_its_spikes() {
    for (least_ms, latest_ms, expected_ms) in [(200, 200, 2_200), (2, 3_000, 700)] {
        let mut world = World::new(&[QUICK, QUICK]);
        world.nodes.rtt = Duration::from_millis(least_ms);
        world.announce(2, false);
        world.lose(1);
        world.run(2 * SECOND);
        let link = world.nodes.net.link(0, 1).expect("a new link");
        world.step(0, Event::LinkRtt { link, rtt: Duration::from_millis(latest_ms) });
        world.pause(1);
        idempotent_call(&mut world);
        world.announce(2, true);
        let begun = world.nodes.now.since(Instant::ZERO);
        world.run(5 * SECOND);
        assert_eq!((world.answers[&1].0 - begun).as_millis() / 100 * 100, expected_ms);
    }
}
