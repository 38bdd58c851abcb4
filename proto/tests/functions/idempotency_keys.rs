//! Tests idempotency keys.

use core::time::Duration;

use mosaik_proto::{
    Digest,
    functions::{Demands, Failure, HandlerConfig, Request, Returned},
    internal::admission::{MemoryRoom, NodeRoom},
    limits,
    wire::CloseCode,
};

use crate::{
    QUICK,
    harness::{Conduct, World, function, terms},
    ok, result,
};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn fun_09_every_byte_of_a_key_counts() {
    for base in [Digest::zero(), Digest::from("order")] {
        let mut world = World::new(&[QUICK]);
        for call in 0..66 {
            let (mut key, byte) = (*base.as_bytes(), call % 33);
            key.get_mut(byte).into_iter().for_each(|byte| *byte ^= 1);
            world.call_once(call as u64, vec![call as u8], Digest::from_bytes(key), 1_000);
            world.run(Duration::from_millis(20));
            assert_eq!(result(&world, call as u64), Ok(Returned::Ok(vec![byte as u8].into())));
        }
        assert_eq!(world.ran.len(), 33);
    }
}

#[test]
fn fun_09_keys_stay_distinct_across_a_restart_of_the_caller() {
    let mut world = World::new(&[QUICK]);
    let mut key = [7; 32];
    world.call_once(1, "one", Digest::from_u64(1), 1_000);
    world.call_once(2, "seven", Digest::from_bytes(key), 1_000);
    world.run(SECOND);
    world.restart_caller();
    key[31] = 8;
    world.call_once(3, "two", Digest::from_u64(2), 1_000);
    world.call_once(4, "eight", Digest::from_bytes(key), 1_000);
    world.run(SECOND);
    assert_eq!([3, 4].map(|call| result(&world, call)), [ok("two"), ok("eight")]);
}

#[test]
fn fun_09_a_key_outlives_its_response() {
    let executed = Failure::Aborted(CloseCode::FUNCTION_ALREADY_EXECUTED);
    let mut world = World::new(&[QUICK]);
    world.call_once(0, "charge", "order".into(), 1_000);
    for call in 1..=3 {
        world.call_once(call, vec![0; limits::CALL_BYTES], Digest::from_u64(call), 30_000);
    }
    world.run(10 * SECOND);
    world.call_once(4, "charge", "order".into(), 1_000);
    world.run(SECOND);
    assert_eq!((result(&world, 4), world.ran.len()), (Err(executed), 4));
}

#[test]
fn fun_09_a_node_without_room_refuses_new_keys_until_others_are_old() {
    const KEYS: u64 = limits::CALL_KEYS_MIN as u64;
    let code = CloseCode::FUNCTION_NO_KEY_ROOM;
    for full in [0, 1] {
        let mut world = World::new(&[QUICK]);
        let room = MemoryRoom { growth: 0, rewrites: 0 };
        let room = NodeRoom { room, limit: 1, is_tight: true, is_measured: true, content: 0 };
        world.request(full, Request::MemoryRoom(Some(room)));
        for call in 0..KEYS {
            world.call_once(call, "charge", Digest::from_u64(call), 30_000);
        }
        world.run(limits::CALL_KEY_RETENTION - 10 * SECOND);
        world.call_once(KEYS, "new", "new".into(), 30_000);
        world.call_once(KEYS + 1, "charge", Digest::from_u64(0), 30_000);
        world.run(3 * SECOND);
        match result(&world, KEYS) {
            Err(Failure::NotAdmitted(refusal)) => assert_eq!((full, refusal.code), (0, code)),
            other => assert_eq!((full, other), (1, Err(Failure::Rejected(code)))),
        }
        assert_eq!(result(&world, KEYS + 1), ok("charge"));
        assert_eq!(world.ran.len() as u64, KEYS);

        world.run(20 * SECOND);
        world.call_once(KEYS + 2, "new", "new".into(), 30_000);
        world.run(SECOND);
        assert_eq!(result(&world, KEYS + 2), ok("new"));
    }
}

#[test]
fn fun_10_a_hung_keyed_call_releases_its_slot() {
    for (limit, seconds) in [(None, 6), (Some(20 * SECOND), 20)] {
        let mut world = World::new(&[Conduct::Silent]);
        let config = HandlerConfig {
            max_concurrent: 1,
            keyed_timeout: limit,
            ..HandlerConfig::new(function())
        };
        world.request(1, Request::Serve(config));
        // Retries do not extend the limit.
        for call in 0..seconds {
            world.call_once(call, "hangs", "key".into(), 2_000);
            world.run(SECOND);
            assert!(world.abandoned.is_empty());
        }
        world.conduct[1] = QUICK;
        world.call(100, "next", terms(1_000));
        world.run(SECOND);
        world.call_once(101, "hangs", "key".into(), 2_000);
        world.run(SECOND);
        assert_eq!(result(&world, 100), ok("next"));
        assert_eq!(result(&world, 101), Err(Failure::Aborted(CloseCode::FUNCTION_TIMED_OUT)));
        assert_eq!((world.ran.len(), world.abandoned), (2, vec![1]));
    }
}

#[test]
fn fun_10_time_in_the_queue_does_not_shorten_the_limit() {
    let mut world = World::new(&[Conduct::Echo(9 * SECOND)]);
    world.serve(1, Demands::default(), 1);
    world.call(1, "first", terms(10_000));
    world.call_once(2, "late", "key".into(), 10_000);
    world.run(20 * SECOND);
    world.call_once(3, "late", "key".into(), 10_000);
    world.run(SECOND);
    assert_eq!([2, 3].map(|call| result(&world, call)), [Err(Failure::Timeout), ok("late")]);
}

/// FUN-06: the caller's catalog keeps the record of the earlier process, whose version is higher.
#[test]
fn fun_06_a_key_does_not_go_to_a_process_that_started_with_its_clock_set_back() {
    let mut world = World::new(&[Conduct::Silent]);
    world.call_once(1, "a", Digest::from_u64(1), 10_000);
    world.run(Duration::from_secs(1));
    world.restart_handler_in_the_past(1);
    world.run(Duration::from_secs(5));
    assert_eq!(world.ran.len(), 1);
    assert_eq!(result(&world, 1), Err(Failure::Lost));
}
