//! The loss of a lock or a job, and a leader's check before it removes expired entries.

use std::time::Duration;

use mosaik_proto::{
    Core, Outbox,
    internal::{
        expiry_check::{self, ExpiryCheck},
        lease::{Env, Input, LeaseCore, Output},
    },
    limits::{LOCK_UNCONFIRMED, MEMBER_AWAY, MEMBER_PROBE, SESSION_TIMEOUT_MAX},
    rng::Rng,
    time::Instant,
};
use mosaik_testkit::seeds;

use super::harness::{assert_reached_all, step};

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns the clocks of a host that was never suspended.
const fn at(millis: u64) -> Env {
    Env { now: Instant::from_millis(millis), uptime: ms(millis) }
}

#[test]
fn lock_04_one_series_of_reads_runs_while_there_are_holds() {
    let core = &mut LeaseCore::default();
    assert_eq!(step(core, at(100), Input::Confirmed(ms(0))), [Output::Wake]);
    assert_eq!(core.deadline(), None);
    assert_eq!(step(core, at(100), Input::Hold), [Output::StartTimer]);
    assert_eq!(step(core, at(100), Input::Hold), []);
    assert_eq!(step(core, at(100), Input::Timeout), [Output::Wake]);
    assert_eq!(core.deadline(), Some(at(250).now));
    assert_eq!(step(core, at(249), Input::Timeout), []);

    assert_eq!(step(core, at(250), Input::Timeout), [Output::Wake, Output::Read]);
    assert_eq!(step(core, at(500), Input::Timeout), [Output::Wake], "a read is pending");
    assert_eq!(step(core, at(600), Input::ReadFailed), []);
    assert_eq!(step(core, at(600), Input::Release), []);
    assert_eq!(step(core, at(750), Input::Timeout), [Output::Wake, Output::Read]);
    assert_eq!(step(core, at(800), Input::ReadSucceeded), [Output::Wake]);

    // A hold that follows the last release before the next tick needs no second timer.
    assert_eq!(step(core, at(800), Input::Release), []);
    assert_eq!(step(core, at(900), Input::Hold), []);
    assert_eq!(step(core, at(900), Input::Release), []);
    assert_eq!(step(core, at(1_000), Input::Timeout), [Output::Wake]);
    assert_eq!(core.deadline(), None);

    assert_eq!(step(core, at(2_000), Input::Hold), [Output::StartTimer]);
    assert_eq!(step(core, at(2_000), Input::Closed), [Output::Wake]);
    assert_eq!(core.deadline(), None);
    assert_reached_all(include_str!("../../src/safety/lease.rs"), ["Input", "Output"]);
}

#[test]
fn lock_04_a_confirmation_counts_from_its_beginning() {
    let core = &mut LeaseCore::default();
    assert!(core.is_overdue(ms(0), SESSION_TIMEOUT_MAX) && !core.is_recent(ms(0)));
    step(core, at(1_000), Input::Hold);
    step(core, at(1_000), Input::Timeout);
    step(core, at(2_000), Input::ReadSucceeded);
    // An older write that is applied late changes nothing.
    step(core, at(2_000), Input::Confirmed(ms(500)));

    let stale = ms(1_000) + LOCK_UNCONFIRMED / 2;
    assert!(core.is_recent(stale - ms(1)) && !core.is_recent(stale));
    let overdue = ms(1_000) + LOCK_UNCONFIRMED;
    assert!(!core.is_overdue(overdue - ms(1), MEMBER_AWAY));
    assert!(core.is_overdue(overdue, MEMBER_AWAY));
}

/// The resolution of the model's time.
const TICK: Duration = ms(10);

/// A holder, and a leader that ends its session by COL-04.
struct Model {
    core: LeaseCore,
    env: Env,
    rng: Rng,
    timeout: Duration,
    /// The longest delay of a message in each direction.
    delay_max: Duration,
    read: Option<Read>,
    /// When the leader last had data from the holder.
    heard: Duration,
    /// True if the holder, which looks only when it is woken, has seen that it is overdue.
    has_noticed: bool,
}

struct Read {
    /// When it reaches the leader, or `None` if it is lost and fails.
    arrives: Option<Duration>,
    ends: Duration,
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut rng = seeds::rng(seed);
        let timeout = MEMBER_AWAY + Duration::from_secs(rng.below(3));
        let mut model = Self {
            core: LeaseCore::default(),
            env: at(0),
            rng,
            timeout,
            delay_max: Duration::ZERO,
            read: None,
            heard: Duration::ZERO,
            has_noticed: false,
        };
        model.send(Input::Confirmed(Duration::ZERO));
        model.send(Input::Hold);
        model
    }

    fn random(&mut self, max: Duration) -> Duration {
        TICK * self.rng.below((max.as_millis() / TICK.as_millis()) as u64 + 1) as u32
    }

    fn send(&mut self, input: Input) {
        let mut out = Outbox::new();
        self.core.handle(self.env, input, &mut out);
        for output in out.drain() {
            match output {
                Output::StartTimer => {}
                Output::Wake => self.has_noticed |= self.is_overdue(),
                Output::Read => {
                    assert!(self.read.is_none(), "one read at a time");
                    let arrives = self.env.uptime + self.random(self.delay_max);
                    let ends = arrives + self.random(self.delay_max);
                    let is_lost = !self.delay_max.is_zero() && self.rng.chance(300_000);
                    self.read = Some(Read { arrives: (!is_lost).then_some(arrives), ends });
                }
            }
        }
    }

    fn is_overdue(&self) -> bool {
        self.core.is_overdue(self.env.uptime, self.timeout)
    }

    /// Lets one tick pass, and returns for how long the leader has had no data.
    fn advance(&mut self, is_suspended: bool) -> Duration {
        self.env.uptime += TICK;
        let uptime = self.env.uptime;
        let silence = uptime - self.heard;
        let arrives = self.read.as_ref().and_then(|read| read.arrives);
        self.heard = arrives.filter(|at| *at <= uptime).unwrap_or(self.heard);
        if !is_suspended {
            self.env.now = self.env.now + TICK;
            self.send(Input::Timeout);
        }
        silence
    }

    fn deliver(&mut self) {
        if let Some(read) = self.read.take_if(|read| read.ends < self.env.uptime) {
            self.send(read.arrives.map_or(Input::ReadFailed, |_| Input::ReadSucceeded));
        }
    }
}

/// COL-04 is the leader's side of this.
#[test]
fn lock_04_a_holder_gives_up_before_the_leader_passes_its_lock_on() {
    for seed in seeds::sweep(0..300, 20_000) {
        let mut model = Model::new(seed);
        let mut suspend = Duration::ZERO..Duration::ZERO;
        loop {
            let uptime = model.env.uptime;
            assert!(uptime < Duration::from_secs(3_600), "the faults end the session");
            if model.rng.chance(10_000) {
                model.delay_max = model.random(model.timeout);
            }
            if suspend.end <= uptime && model.rng.chance(1_000) {
                suspend = uptime..uptime + model.random(model.timeout * 2);
            }
            let is_suspended = suspend.contains(&uptime);
            let silence = model.advance(is_suspended);
            if silence >= model.timeout - MEMBER_PROBE {
                assert!(model.is_overdue(), "the margin is kept at {uptime:?}");
            }
            if silence >= model.timeout {
                // A task that slept through a suspend can only notice at its next tick.
                let was_suspended = uptime < suspend.end + MEMBER_PROBE;
                assert!(model.has_noticed || was_suspended, "no wake-up by {uptime:?}");
                break;
            }
            if !is_suspended {
                model.deliver();
            }
        }
    }
}

#[test]
fn lock_04_a_connected_holder_keeps_its_lock() {
    let mut model = Model::new(0);
    for _ in 0..2_000 {
        assert!(model.advance(false) <= 2 * MEMBER_PROBE);
        model.deliver();
        assert!(model.core.is_recent(model.env.uptime) && !model.has_noticed);
    }
}

#[test]
fn col_01_only_a_successful_read_that_began_after_the_deadline_allows_a_removal() {
    use expiry_check::{Input, Output};
    for seed in seeds::sweep(0..20, 1_000) {
        let mut rng = seeds::rng(seed);
        let core = &mut ExpiryCheck::default();
        let mut pending = None;
        let mut confirmed = None;
        for now in (0..200).map(Instant::from_millis) {
            match (pending, rng.below(3)) {
                (Some(began), 0) => {
                    assert_eq!(step(core, now, Input::ReadSucceeded), [Output::Retry]);
                    confirmed = Some(began);
                    pending = None;
                }
                (Some(_), 1) => {
                    assert_eq!(step(core, now, Input::ReadFailed), []);
                    pending = None;
                }
                (Some(_), _) => assert_eq!(step(core, now, Input::Expired), []),
                (None, _) => {
                    assert_eq!(step(core, now, Input::Expired), [Output::Read]);
                    pending = Some(now);
                }
            }
            let expired = now - ms(rng.below(10));
            assert_eq!(core.covers(expired), confirmed.is_some_and(|began| began >= expired));
        }
    }
    assert_reached_all(include_str!("../../src/safety/expiry_check.rs"), ["Input", "Output"]);
}
