//! Bursts, failing handlers, shutdown, and calls to the node's own handler.

use core::{ops::Range, time::Duration};

use mosaik_proto::{
    Digest,
    functions::{
        CallerConfig, Demands, Failure, Form, HandlerConfig, Request, Returned, Target, Terms,
    },
    ids::CallerId,
    limits,
    wire::CloseCode,
};

use crate::{
    QUICK,
    harness::{Conduct, World, function, terms},
    ok, result,
};

const SECOND: Duration = Duration::from_secs(1);

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn failures(world: &World, calls: Range<u64>) -> usize {
    calls.filter(|call| !matches!(result(world, *call), Ok(Returned::Ok(_)))).count()
}

fn runs_at(world: &World, node: usize) -> usize {
    world.ran.iter().filter(|(at, _)| *at == node).count()
}

/// 400 calls of 50 ms on four slots are 5 s of work.
#[test]
fn fun_11_a_burst_finishes_at_the_capacity_of_the_handlers() {
    for (handlers, callers) in [(1, 1), (1, 3), (2, 2)] {
        let mut world = World::new(&[Conduct::Echo(ms(50)); 3]);
        for node in 1..=handlers {
            world.serve(node, Demands::default(), 4 / handlers);
        }
        (handlers + 1..=3).for_each(|node| world.make_caller(node));
        for call in 0..400 {
            let key = (call % 2 == 0).then_some(Digest::from_u64(call));
            let node = [0, 3, 2][call as usize % callers];
            world.call_from(node, call, "x", Terms { key, ..terms(30_000) });
        }
        world.run(ms(5_200));
        assert_eq!(world.answers.len(), 400, "{handlers} handlers, {callers} callers");
        assert_eq!((failures(&world, 0..400), world.ran.len()), (0, 400));
    }
}

#[test]
fn fun_11_a_burst_does_not_starve_another_caller() {
    let mut world = World::new(&[Conduct::Echo(ms(200)), QUICK]);
    world.serve(1, Demands::default(), 1);
    world.make_caller(2);
    (1..100).for_each(|call| world.call(call, "burst", terms(30_000)));
    world.run(SECOND);
    world.call_from(2, 100, "single", terms(1_000));
    world.run(SECOND);
    assert_eq!(result(&world, 100), ok("single"));
}

#[test]
fn fun_11_calls_for_a_full_handler_block_no_others() {
    let mut world = World::new(&[Conduct::Silent, QUICK]);
    (1..=2).for_each(|node| world.serve(node, Demands::default(), 1));
    let target = Target::Peer(world.id(1));
    (0..50).for_each(|call| world.call(call, "stuck", Terms { target, ..terms(5_000) }));
    (50..100).for_each(|call| world.call(call, "free", terms(5_000)));
    world.run(2 * SECOND);
    assert_eq!(failures(&world, 50..100), 0);
    world.run(4 * SECOND);
    let unrun = Err(Failure::Rejected(CloseCode::FUNCTION_NO_CAPACITY));
    assert_eq!((result(&world, 49), runs_at(&world, 1)), (unrun, 1));
}

/// Together the responses exceed what a caller buffers.
#[test]
fn fun_03_a_burst_of_large_messages_runs_once() {
    let mut world = World::new(&[Conduct::Large]);
    let calls = (limits::CALLS_HELD / limits::CALL_BYTES + 1) as u64;
    (0..calls).for_each(|call| world.call(call, "x", terms(30_000)));
    world.run(30 * SECOND);
    assert_eq!((failures(&world, 0..calls), world.ran.len()), (0, calls as usize));
}

#[test]
fn fun_12_a_handler_that_fails_fast_is_avoided_until_it_recovers() {
    let slow = Conduct::Echo(ms(20));
    for broken in [Conduct::Panics, Conduct::Fails] {
        for (at_once, pause) in [(1, ms(40)), (10, ms(40)), (1, 3 * SECOND)] {
            let mut world = World::new(&[broken, slow, slow]);
            for call in 0..300 {
                world.call(call, "x", terms(5_000));
                world.run(if (call + 1) % at_once == 0 { pause } else { Duration::ZERO });
            }
            assert!(failures(&world, 0..300) <= 25, "{broken:?}: {}", failures(&world, 0..300));
            (world.conduct[1], world.ran) = (QUICK, Vec::new());
            for call in 300..400 {
                world.call(call, "x", terms(5_000));
                world.run(ms(40));
            }
            assert!(runs_at(&world, 1) >= 50, "{broken:?}: {}", runs_at(&world, 1));
        }
    }
}

#[test]
fn fun_12_a_backlog_does_not_drain_into_a_failing_handler() {
    let mut world = World::new(&[Conduct::Fails, Conduct::Echo(ms(50))]);
    world.serve(2, Demands::default(), 4);
    for call in 0..400 {
        world.call(call, "x", terms(30_000));
        world.run(ms(2));
    }
    world.run(10 * SECOND);
    assert!(failures(&world, 0..400) <= 25, "{}", failures(&world, 0..400));
}

#[test]
fn fun_12_open_streams_do_not_make_a_failing_handler_look_better() {
    let mut world = World::new(&[Conduct::Panics, Conduct::Silent]);
    let form = Form { streamed: true, ..Form::PLAIN };
    for node in 1..=2 {
        let config = HandlerConfig { form, max_concurrent: 100, ..HandlerConfig::new(function()) };
        world.request(node, Request::Serve(config));
    }
    for call in 0..100 {
        world.call(call, "x", Terms { form, ..terms(1_000) });
        world.run(ms(100));
    }
    assert!(runs_at(&world, 1) <= 10, "{}", runs_at(&world, 1));
}

#[test]
fn fun_12_errors_of_the_workload_do_not_move_calls_to_worse_handlers() {
    let mut world = World::new(&[Conduct::Picky(ms(1)), Conduct::Picky(ms(80))]);
    for call in 0..300 {
        world.call(call, if call % 3 == 0 { "good" } else { "bad" }, terms(1_000));
        world.run(ms(100));
    }
    assert_eq!((failures(&world, 0..300), world.ran.len()), (200, 300));
    assert!(runs_at(&world, 1) >= 250, "{}", runs_at(&world, 1));

    let mut world = World::new(&[Conduct::Fails, Conduct::Silent]);
    for call in 0..200 {
        world.call(call, "x", terms(90));
        world.run(ms(100));
    }
    assert!(runs_at(&world, 1) >= 160, "{}", runs_at(&world, 1));
}

#[test]
fn fun_13_a_drain_finishes_its_calls_and_sends_new_ones_elsewhere() {
    let mut world = World::new(&[Conduct::Echo(ms(300)), Conduct::Echo(ms(300))]);
    world.serve(1, Demands::default(), 5);
    for call in 0..200 {
        if call == 50 {
            world.request(1, Request::Drain);
            assert!(world.drained.is_empty());
            world.ran.clear();
        }
        world.call_once(call, "x", Digest::from_u64(call), 5_000);
        world.run(ms(5));
    }
    world.run(SECOND);
    assert_eq!((failures(&world, 0..200), runs_at(&world, 1)), (0, 0));
    assert_eq!((world.drained, world.abandoned), (vec![1], vec![]));
}

/// The call is in flight when the handler closes the channel.
#[test]
fn fun_13_a_keyed_call_that_crosses_the_end_of_a_drain_goes_elsewhere() {
    let mut world = World::new(&[QUICK, Conduct::Echo(ms(100))]);
    for call in 0..3 {
        world.call(call, "warm", terms(1_000));
        world.run(ms(200));
    }
    world.call_once(3, "x", "key".into(), 1_000);
    world.request(1, Request::Drain);
    world.run(SECOND);
    assert_eq!((result(&world, 3), world.ran.last().unwrap().0), (ok("x"), 2));
}

#[test]
fn fun_13_a_caller_drains_too() {
    let mut world = World::new(&[Conduct::Echo(SECOND)]);
    world.call(1, "before", terms(5_000));
    world.request(0, Request::Drain);
    world.run(ms(900));
    world.call(2, "after", terms(5_000));
    assert!(world.drained.is_empty());
    world.run(ms(200));
    assert_eq!((result(&world, 1), world.drained), (ok("before"), vec![0]));
}

#[test]
fn fun_14_a_caller_may_use_the_handler_of_its_own_node() {
    let mut world = World::new(&[]);
    world.conduct[0] = Conduct::Echo(ms(10));
    world.serve(0, Demands::default(), 2);
    world.call(0, "unseen", terms(100));
    world.run(SECOND);
    assert_eq!(result(&world, 0), Err(Failure::Unavailable));
    world.request(0, Request::CloseCaller(CallerId(1)));
    let config = CallerConfig { own: true, ..CallerConfig::new(function()) };
    world.request(0, Request::OpenCaller(CallerId(1), config));
    (1..50).for_each(|call| world.call(call, vec![1; 100_000], terms(1_000)));
    (50..52).for_each(|call| world.call_once(call, "once", "key".into(), 1_000));
    world.run(2 * limits::LINE_IDLE);
    world.call(52, "later", terms(1_000));
    world.run(SECOND);
    assert_eq!((failures(&world, 1..53), world.ran.len(), world.known), (0, 51, 1));
    world.request(0, Request::Withdraw(function()));
    assert_eq!(world.known, 0);
}
