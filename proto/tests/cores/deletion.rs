//! The deletion of a group, and its wait for the holders of locks and ephemeral entries.

use std::time::Duration;

use mosaik_proto::{
    Core, PeerId,
    groups::OperatorError,
    internal::{
        deletion::{DeletionCore, Input, Output},
        holder_wait::{self, HolderWait},
    },
    limits::{COMMAND_RETRY, HOLDER_WAIT},
    raft::Lineage,
    rng::Rng,
    time::Instant,
};
use mosaik_testkit::{peers::id, seeds};

use super::harness::{assert_reached_all, step};

const OWN: Lineage = Lineage([1; 16]);
const NEXT: Lineage = Lineage([2; 16]);
const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts a deletion while another node holds a lock, and returns the output after these checks.
fn after_checks(checks: &[Result<(), OperatorError>]) -> (DeletionCore, Vec<Output>) {
    let mut core = DeletionCore::new(id("a"), Some(OWN));
    let mut outputs = step(&mut core, (), Input::Start(vec![id("a"), id("b")]));
    for (expected, result) in [Output::CheckAccess, Output::CheckOpen].into_iter().zip(checks) {
        assert_eq!(outputs, [expected]);
        outputs = step(&mut core, (), Input::Checked(result.clone()));
    }
    (core, outputs)
}

#[test]
fn grp_136_a_deletion_without_other_holders_does_not_wait() {
    for holders in [vec![], vec![id("a"), id("a")]] {
        let mut core = DeletionCore::new(id("a"), Some(OWN));
        assert_eq!(step(&mut core, (), Input::Start(holders)), [Output::Delete]);
    }
}

#[test]
fn grp_136_a_reader_is_refused_at_once_and_a_passing_error_still_waits() {
    let read_only = Err(OperatorError::ReadOnly);
    assert_eq!(after_checks(&[Err(OperatorError::ReadOnly)]).1, [Output::Finish(read_only)]);
    let passing = [Err(OperatorError::NoQuorum), Err(OperatorError::TimedOut)];
    assert_eq!(after_checks(&passing).1, [Output::WaitForHolders]);
}

#[test]
fn grp_136_a_deletion_never_hits_the_successor_of_its_group() {
    let replaced = Output::Finish(Err(OperatorError::NoQuorum));
    let cases = [
        (Some(OWN), vec![], Output::Delete),
        (Some(NEXT), vec![OWN], Output::Finish(Ok(()))),
        (None, vec![OWN, NEXT], Output::Finish(Ok(()))),
        (Some(NEXT), vec![], replaced.clone()),
        (None, vec![NEXT], replaced),
    ];
    for (lineage, deleted, expected) in cases {
        let (mut core, _) = after_checks(&[Ok(()), Ok(())]);
        assert_eq!(step(&mut core, (), Input::Waited { lineage, deleted }), [expected]);
    }
    assert_reached_all(include_str!("../../src/safety/deletion.rs"), ["Input", "Output"]);
}

#[test]
fn grp_136_each_round_pings_the_current_holders_once() {
    use holder_wait::{Input, Output};
    let start = Instant::ZERO;
    let wait = &mut HolderWait::new(id("a"), start);
    assert_eq!(step(wait, start, Input::Timeout), [Output::ListHolders]);
    let holders = Input::Holders(vec![id("b"), id("a"), id("b")]);
    assert_eq!(step(wait, start, holders), [Output::Ping(vec![id("b")])]);
    assert_eq!(step(wait, start, Input::Pinged(vec![Err(OperatorError::TimedOut)])), []);

    let next = start + COMMAND_RETRY;
    assert_eq!(wait.deadline(), Some(next));
    assert_eq!(step(wait, start, Input::Timeout), []);
    assert_eq!(step(wait, next, Input::Timeout), [Output::ListHolders]);
    assert_eq!(step(wait, next, Input::Holders(vec![id("c")])), [Output::Ping(vec![id("c")])]);
    assert_eq!(step(wait, next, Input::Pinged(vec![Err(OperatorError::Closed)])), [Output::Done]);
    assert_eq!(wait.deadline(), None);
    assert_reached_all(include_str!("../../src/safety/holder_wait.rs"), ["Input", "Output"]);
}

/// A holder that is cut off for a while, and whose session the leader may end meanwhile.
struct Holder {
    peer: PeerId,
    returns: Instant,
    session_ends: Instant,
}

impl Holder {
    fn random(name: &str, rng: &mut Rng) -> Self {
        let mut time = |max| Instant::from_millis(rng.below(max).saturating_sub(2_000));
        Self { peer: id(name), returns: time(20_000), session_ends: time(30_000) }
    }

    fn is_listed(&self, now: Instant) -> bool {
        now < self.session_ends || self.returns < self.session_ends
    }

    /// Returns true if it may have a guard, and would not hear of a deletion.
    fn is_unaware(&self, now: Instant) -> bool {
        self.is_listed(now) && now < self.returns
    }
}

/// Runs a wait, and returns the time of its end.
fn wait_for(holders: &[Holder], rng: &mut Rng) -> Instant {
    use holder_wait::{Input, Output};
    let mut now = Instant::ZERO;
    let mut wait = HolderWait::new(id("a"), now);
    let mut input = Input::Timeout;
    loop {
        assert!(now <= Instant::ZERO + HOLDER_WAIT + PING_TIMEOUT + COMMAND_RETRY, "it ends");
        input = match step(&mut wait, now, input).pop() {
            Some(Output::ListHolders) => {
                let listed = holders.iter().filter(|it| it.is_listed(now)).map(|it| it.peer);
                Input::Holders(listed.chain([id("a")]).collect())
            }
            Some(Output::Ping(peers)) => {
                let result = |peer: &PeerId| {
                    let holder = holders.iter().find(|it| it.peer == *peer).unwrap();
                    if holder.returns <= now { Ok(()) } else { Err(OperatorError::TimedOut) }
                };
                let results = peers.iter().map(result).collect();
                now = now + Duration::from_millis(rng.below(PING_TIMEOUT.as_millis() as u64));
                Input::Pinged(results)
            }
            Some(Output::Done) => return now,
            None => {
                now = wait.deadline().unwrap();
                Input::Timeout
            }
        };
    }
}

#[test]
fn grp_136_a_holder_that_is_cut_off_delays_a_deletion_until_the_limit() {
    for seed in seeds::sweep(0..300, 20_000) {
        let mut rng = seeds::rng(seed);
        let names = &["b", "c", "d"][..rng.below(4) as usize];
        let holders: Vec<_> = names.iter().map(|name| Holder::random(name, &mut rng)).collect();
        let ended = wait_for(&holders, &mut rng);

        let is_safe = |now| !holders.iter().any(|holder| holder.is_unaware(now));
        assert!(is_safe(ended) || ended >= Instant::ZERO + HOLDER_WAIT, "early at {ended:?}");
        // The round that was under way may fail, and the next one ends the wait.
        let rounds = 2 * PING_TIMEOUT + COMMAND_RETRY;
        assert!(ended < Instant::ZERO + rounds || !is_safe(ended - rounds), "late at {ended:?}");
    }
}
