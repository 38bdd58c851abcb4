//! FUN-21: what happens to calls when a side loses access, also if that side does not cooperate.

use core::time::Duration;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use mosaik_proto::{
    functions::{CallerConfig, Demands, Failure, Request},
    ids::CallerId,
    refusals::{By, Refusal},
    streams::Predicate,
    wire::CloseCode,
};

use super::{
    QUICK,
    harness::{Conduct, World, function, idempotent, terms},
    ok, result,
};

const BOUND: Duration = Duration::from_secs(2);
const LONG: Duration = Duration::from_secs(5);

/// A predicate's state, which the test changes.
#[derive(Clone, Default)]
struct Gate(Arc<AtomicBool>);

impl Gate {
    fn demands(&self) -> Demands {
        let closed = Arc::clone(&self.0);
        Demands { require: Predicate::new(move |_| !closed.load(Relaxed)), ..Demands::default() }
    }

    fn set_closed(&self, closed: bool) {
        self.0.store(closed, Relaxed);
    }
}

/// Returns a world whose first handler has a requirement.
fn guarded(conduct: &[Conduct]) -> (World, Gate) {
    let (mut world, gate) = (World::new(conduct), Gate::default());
    world.serve(1, gate.demands(), usize::MAX);
    (world, gate)
}

const fn denied(by: By) -> Failure {
    Failure::Denied(Refusal { by, code: CloseCode::FUNCTION_NOT_ALLOWED })
}

#[test]
fn fun_21_a_denied_call_moves_to_another_handler_only_if_it_is_idempotent() {
    for (terms, expected) in [(idempotent(30_000), ok("a")), (terms(30_000), Err(denied(By::Them)))]
    {
        let (mut world, gate) = guarded(&[Conduct::Silent, QUICK]);
        world.serve(2, Demands::default(), 0);
        world.call(1, "a", terms);
        world.run(LONG);
        world.serve(2, Demands::default(), 1);
        gate.set_closed(true);
        world.run(BOUND);
        assert_eq!((result(&world, 1), &world.abandoned[..]), (expected, &[1][..]));
    }
}

#[test]
fn fun_21_a_handler_that_hides_its_function_is_still_checked() {
    let (mut world, gate) = (World::new(&[Conduct::Silent]), Gate::default());
    let caller = CallerId(1);
    let config = CallerConfig { demands: gate.demands(), ..CallerConfig::new(function()) };
    world.request(0, Request::CloseCaller(caller));
    world.request(0, Request::OpenCaller(caller, config));
    world.call(1, "a", terms(30_000));
    world.run(LONG);
    world.announce(1, false);
    world.run(LONG);
    assert!(world.answers.is_empty() && world.known == 0);
    gate.set_closed(true);
    world.run(BOUND);
    assert_eq!((result(&world, 1), &world.abandoned[..]), (Err(denied(By::Us)), &[1][..]));
}

#[test]
fn fun_21_a_caller_that_delays_its_response_does_not_get_the_rest() {
    let (mut world, gate) = guarded(&[Conduct::Large]);
    world.call(1, "a", terms(30_000));
    world.undrained = Some(Vec::new());
    world.run(LONG);
    gate.set_closed(true);
    world.run(BOUND);
    for (node, event) in world.undrained.take().unwrap() {
        world.step(node, event);
    }
    world.run(LONG);
    assert_eq!(result(&world, 1), Err(denied(By::Them)));
}

/// FUN-10: the function finishes, and its response waits for a retry that is authorized.
#[test]
fn fun_21_a_keyed_call_runs_on_but_its_response_is_withheld() {
    let (mut world, gate) = guarded(&[Conduct::Echo(LONG)]);
    world.call_once(1, "a", "key".into(), 30_000);
    world.run(BOUND);
    gate.set_closed(true);
    world.run(LONG);
    world.call_once(2, "b", "key".into(), 30_000);
    world.run(BOUND);
    assert_eq!(
        [result(&world, 1), result(&world, 2)],
        [Err(denied(By::Them)), Err(denied(By::Them))]
    );
    // A retry has the usual grace for a ticket that is still on its way.
    world.call_once(3, "c", "key".into(), 30_000);
    world.run(Duration::from_millis(100));
    gate.set_closed(false);
    world.run(BOUND);
    assert_eq!((result(&world, 3), world.ran.len()), (ok("a"), 1));
    assert!(world.abandoned.is_empty());
}

#[test]
fn fun_21_a_withdrawn_function_keeps_its_restricted_responses() {
    let (mut world, gate) = guarded(&[QUICK]);
    world.call_once(1, "a", "key".into(), 1_000);
    world.run(BOUND);
    gate.set_closed(true);
    world.request(1, Request::Withdraw(function()));
    world.call_once(2, "a", "key".into(), 1_000);
    world.run(BOUND);
    assert_eq!(result(&world, 2), Err(Failure::Aborted(CloseCode::FUNCTION_ALREADY_EXECUTED)));
}
