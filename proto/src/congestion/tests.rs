//! The controller on simulated bottlenecks.

mod link;

use core::time::Duration;

use self::link::Link;
use super::{Ack, Controller};
use crate::time::Instant;

#[test]
fn fills_long_and_lossy_links_with_a_short_queue() {
    let links =
        [(1_000, 80, 1_000), (100, 20, 0), (100, 40, 10_000), (100, 40, 50_000), (20, 20, 0)];
    for (mbit, rtt, loss) in links {
        let mut link = Link::new(mbit, rtt, loss);
        link.add_adaptive();
        link.run(2.0);
        let outcome = link.run(4.0);
        assert!(outcome.shares[0] > 0.9 && outcome.delay < 1.6, "{mbit}/{rtt}/{loss}: {outcome:?}");
    }
}

/// Returns the lowest share of the link over several seeds, after one second of start-up.
fn worst_share(link: impl Fn() -> Link) -> f64 {
    let share = |seed| {
        let mut link = link().with_seed(seed);
        link.add_adaptive();
        link.run(1.0);
        link.run(2.0).shares[0]
    };
    (0..32).map(share).fold(1.0, f64::min)
}

#[test]
fn an_early_loss_does_not_end_the_start_up() {
    let share = worst_share(|| Link::new(100, 40, 20_000));
    assert!(share > 0.75, "{share}");
}

#[test]
fn pauses_of_the_hosts_are_not_taken_for_a_queue() {
    for (rtt, loss) in [(40, 10_000), (20, 0)] {
        let share = worst_share(|| {
            let mut link = Link::new(100, rtt, loss);
            link.pause = Duration::from_millis(15);
            link
        });
        assert!(share > 0.87, "{rtt} ms: {share}");
    }
}

#[test]
fn pauses_longer_than_a_short_path_are_not_taken_for_a_queue() {
    for (rtt, pause) in [(1, 4), (2, 8), (5, 8)] {
        let share = worst_share(|| {
            let mut link = Link::new(100, rtt, 0);
            link.buffer = Duration::from_millis(50);
            link.pause = Duration::from_millis(pause);
            link
        });
        assert!(share > 0.9, "{rtt} ms: {share}");
    }
}

#[test]
fn losses_before_the_first_delivery_do_not_limit_the_start_up() {
    let mut controller = Controller::new(Instant::ZERO, 1_200);
    controller.on_loss(Instant::ZERO, Instant::ZERO, 50 * 1_200);
    send(&mut controller, 1, |controller| controller.window().min(1_000_000));
    assert!(controller.window() > 500 * 1_200, "{}", controller.window());
}

#[test]
fn does_not_take_what_cubic_gives_up_on_a_shallow_buffer() {
    let mut link = Link::new(100, 40, 0);
    link.buffer = Duration::from_millis(10);
    link.add_cubic();
    link.run(3.0);
    link.add_adaptive();
    link.run(2.0);
    let outcome = link.run(15.0);
    assert!(outcome.shares.iter().all(|share| *share > 0.25), "{outcome:?}");
}

#[test]
fn connections_drain_a_deep_buffer_together() {
    for connections in 2..5 {
        let mut link = Link::new(100, 20, 0);
        link.buffer = Duration::from_millis(100);
        for _ in 0..connections {
            link.add_adaptive();
            link.run(1.3);
        }
        link.run(20.0);
        let outcome = link.run(5.0);
        assert!(outcome.delay < 2.0, "{connections}: {outcome:?}");
    }
}

#[test]
fn neither_fills_a_deep_buffer_nor_floods_a_shallow_one() {
    for buffer in [4, 1_000] {
        let mut link = Link::new(100, 80, 0);
        link.buffer = Duration::from_millis(buffer);
        link.add_adaptive();
        link.run(2.0);
        let outcome = link.run(20.0);
        assert!(outcome.shares[0] > 0.9, "{buffer} ms: {outcome:?}");
        assert!(outcome.delay < 1.6 && outcome.dropped < 0.02, "{buffer} ms: {outcome:?}");
    }
}

#[test]
fn shares_a_link_with_cubic_whichever_starts_first() {
    for (mbit, head_start) in [20, 100].into_iter().flat_map(|mbit| [(mbit, 0.8), (mbit, 3.1)]) {
        for order in [[Link::add_cubic, Link::add_adaptive], [Link::add_adaptive, Link::add_cubic]]
        {
            let mut link = Link::new(mbit, 20, 0);
            for add in order {
                add(&mut link);
                link.run(head_start);
            }
            let outcome = link.run(10.0);
            assert!(outcome.shares.iter().all(|share| *share > 0.25), "{mbit}: {outcome:?}");
        }
    }
}

#[test]
fn connections_converge_to_equal_shares_and_take_over_what_is_freed() {
    let mut link = Link::new(100, 40, 0);
    for seconds in [10.0, 30.0] {
        link.add_adaptive();
        link.run(seconds);
    }
    let outcome = link.run(10.0);
    assert!(outcome.shares.iter().all(|share| *share > 0.4), "{outcome:?}");
    link.remove_last();
    link.run(3.0);
    assert!(link.run(2.0).shares[0] > 0.9);
}

#[test]
fn follows_changes_of_rate_and_route() {
    let mut link = Link::new(100, 20, 5_000);
    link.add_adaptive();
    link.run(2.0);
    for (mbit, rtt, settle) in [(10, 20, 3.0), (100, 20, 3.0), (100, 60, 63.0)] {
        (link.mbit, link.rtt) = (mbit, Duration::from_millis(rtt));
        link.run(settle);
        let outcome = link.run(3.0);
        assert!(outcome.shares[0] > 0.9 && outcome.dropped < 0.01, "{mbit}/{rtt}: {outcome:?}");
    }
}

const fn ack(sent: Instant, bytes: u64) -> Ack {
    Ack { oldest: sent, newest: sent, bytes, in_flight: 0 }
}

/// Acknowledges `bytes` per 20 ms round trip for a second, and returns the time afterwards.
fn send(controller: &mut Controller, from: u64, bytes: impl Fn(&Controller) -> u64) -> Instant {
    for sent in (from..from + 1_000).step_by(20) {
        let (now, sent) = (Instant::from_millis(sent + 20), Instant::from_millis(sent));
        controller.on_ack(now, ack(sent, bytes(controller)));
    }
    Instant::from_millis(from + 1_000)
}

/// Returns the queueing delay of each round trip after the start-up, on a LAN whose bottleneck takes
/// 400 MB/s and loses a packet whenever the delay exceeds `buffer`.
fn lan_delays(buffer: Duration) -> impl Iterator<Item = Duration> {
    let mut controller = Controller::new(Instant::ZERO, 1_200);
    let mut now = Instant::ZERO;
    let round_trip = move || {
        let sent = now;
        let delay = Duration::from_micros(controller.window() / 400);
        now = sent + Duration::from_micros(100) + delay;
        if delay > buffer {
            controller.on_loss(now, sent, 1_200);
        }
        controller.on_ack(now, ack(sent, controller.window()));
        delay
    };
    core::iter::repeat_with(round_trip).skip(50).take(5_000)
}

#[test]
fn the_window_of_a_lan_keeps_both_hosts_busy() {
    for delay in lan_delays(Duration::MAX) {
        assert!((1..4).contains(&delay.as_millis()), "{delay:?}");
    }
}

#[test]
fn a_shallow_buffer_on_a_lan_rarely_overflows() {
    let buffer = Duration::from_micros(900);
    let overflows = lan_delays(buffer).filter(|delay| *delay > buffer).count();
    assert!(overflows < 100, "{overflows}");
}

#[test]
fn an_unused_window_does_not_grow() {
    let mut controller = Controller::new(Instant::ZERO, 1_200);
    send(&mut controller, 0, |_| 3_000);
    assert_eq!(controller.window(), controller.initial_window());
}

#[test]
fn a_large_window_stays_close_to_the_data_in_flight() {
    for limit in [2_000_000, 3_000_000, 4_000_000] {
        let mut controller = Controller::new(Instant::ZERO, 1_200);
        send(&mut controller, 0, |controller| controller.window().min(limit));
        // It stops growing at 4/3 of the limit, and the last step adds at most 3/4 of it.
        assert!(controller.window() < limit * 21 / 10, "{limit}: {}", controller.window());
    }
}

#[test]
fn ecn_and_outages_always_reduce_the_window() {
    let mut controller = Controller::new(Instant::ZERO, 1_200);
    let now = send(&mut controller, 0, |controller| controller.window().min(1_000_000));
    let before = controller.window();
    controller.on_ecn(now, now);
    controller.on_ack(now + Duration::from_millis(20), ack(now, before));
    assert_eq!(controller.window(), before * 7 / 10);
    controller.on_persistent_congestion(now);
    assert_eq!(controller.window(), 4 * 1_200);
}
