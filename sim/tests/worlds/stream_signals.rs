//! The signals of stream handles are true however a producer ends, and their checks can fail.

use std::time::Duration;

use mosaik_proto::time::Instant;
use mosaik_sim::{
    Failure,
    checkers::stream_signals::{
        ConsumerSignals, HandleId, NOTICE, Opened, PeerSignals, StreamSignals, Subscriber,
    },
    level2::Endings,
};
use mosaik_testkit::seeds;

use crate::support::run_twice;

const PRODUCER: HandleId = 0;
const CONSUMER: HandleId = 1;
const START: Instant = Instant::ZERO;

/// STR-41, STR-42, STR-44: slow consumers and workers learn what they will not get.
#[test]
fn str_42_consumers_learn_of_every_ending() -> Result<(), Failure> {
    let (mut missed, mut unknown_gaps) = (0, 0);
    for seed in seeds::sweep(1..21, 200) {
        let report = Endings::new(seed).run()?;
        (missed, unknown_gaps) = (missed + report.missed, unknown_gaps + report.unknown_gaps);
    }
    assert!(missed > 100 && unknown_gaps > 10, "{missed} missed, {unknown_gaps} unknown gaps");
    run_twice(1, || Endings::new(1).run()).map(drop)
}

/// Returns facts in which a consumer has read items 1, 2 and 5 of ten, and its true signals.
fn facts() -> (StreamSignals, ConsumerSignals) {
    let mut facts = StreamSignals::default();
    facts.open(START, Opened { peer: 1, stream: 0, produces: true, online_with: 1 });
    facts.open(START, Opened { peer: 2, stream: 0, produces: false, online_with: 1 });
    (0..10).for_each(|_| facts.accepted(PRODUCER));
    for number in [1, 2, 5] {
        facts.read(CONSUMER, PRODUCER, number, 10);
    }
    let mut says = ConsumerSignals::default();
    (says.missed, says.stats, says.connected, says.before_first) = (2, (3, 30), 1, 1);
    (facts, says)
}

fn later() -> Instant {
    START + NOTICE + Duration::from_secs(1)
}

#[test]
fn each_false_counter_of_a_consumer_is_detected() {
    let (facts, truth) = facts();
    assert_eq!(facts.check_consumer(START, CONSUMER, &truth), Ok(()));
    let lies: [fn(&mut ConsumerSignals); 8] = [
        |says| says.missed = 1,
        |says| says.missed = 7,
        |says| (says.missed, says.unknown_gaps) = (3, 1),
        |says| says.restarts = 1,
        |says| says.stats.0 = 4,
        |says| says.stats.1 = 31,
        |says| says.lag = 5,
        |says| (says.lag, says.idle) = (1, true),
    ];
    for lie in lies {
        let mut says = truth.clone();
        lie(&mut says);
        assert!(facts.check_consumer(START, CONSUMER, &says).is_err(), "{says:?}");
    }
}

#[test]
fn an_unreported_end_is_detected() {
    let (mut facts, mut says) = facts();
    facts.close(START, PRODUCER);
    (says.idle, says.connected) = (true, 0);
    let check = |now, missed, unknown_gaps| {
        let says = ConsumerSignals { missed, unknown_gaps, ..says.clone() };
        facts.check_consumer(now, CONSUMER, &says).is_ok()
    };
    assert!(check(START, 2, 0) && check(later(), 6, 0) && check(later(), 3, 1));
    assert!(!check(later(), 2, 0) && !check(later(), 5, 0) && !check(later(), 2, 1));
}

#[test]
fn an_unreported_restart_is_detected() {
    let (mut facts, mut says) = facts();
    let next = facts.open(START, Opened { peer: 1, stream: 0, produces: true, online_with: 1 });
    (0..3).for_each(|_| facts.accepted(next));
    facts.read(CONSUMER, next, 2, 10);
    says.stats = (4, 40);
    let check = |missed, restarts| {
        let says = ConsumerSignals { missed, restarts, ..says.clone() };
        facts.check_consumer(START, CONSUMER, &says).is_ok()
    };
    assert!(check(8, 1) && !check(8, 0) && !check(6, 1));
}

#[test]
fn each_false_condition_is_detected() {
    let (mut facts, _) = facts();
    let truth = PeerSignals { connected: vec![1], online: [true; 3], subscribed: [true; 2] };
    assert_eq!(facts.check_peers(later(), CONSUMER, &truth), Ok(()));
    let lies: [fn(&mut PeerSignals); 4] = [
        |says| says.connected = vec![3],
        |says| says.connected.clear(),
        |says| says.online[2] = false,
        |says| says.subscribed[1] = false,
    ];
    for lie in lies {
        let mut says = truth.clone();
        lie(&mut says);
        assert!(facts.check_peers(START, CONSUMER, &says).is_err(), "{says:?}");
    }
    facts.cut_off(Some(START), PRODUCER);
    assert!(facts.check_peers(later(), CONSUMER, &truth).is_err(), "the producer is long gone");
}

#[test]
fn each_false_signal_of_a_producer_is_detected() {
    let (facts, _) = facts();
    let subscriber = |lag| [Subscriber { first: 1, lag, received: 6 }];
    assert_eq!(facts.check_producer(PRODUCER, 2, &subscriber(4)), Ok(()));
    assert!(facts.check_producer(PRODUCER, 1, &subscriber(4)).is_err());
    assert!(facts.check_producer(PRODUCER, 2, &subscriber(5)).is_err());
    assert_eq!(StreamSignals::check_flush(6, &subscriber(4)), Ok(()));
    assert!(StreamSignals::check_flush(7, &subscriber(4)).is_err());
}
