//! Tests of the emulated link's delay, rate, queue and loss, in virtual time.

mod bottleneck;

use std::time::{Duration, Instant};

use bottleneck::{Bottleneck, Shape};

/// A link of 8 Mbit/s, on which a packet of 1,000 bytes takes 1 ms.
fn link(rtt_ms: u64, loss_percent: f64, now: Instant) -> Bottleneck {
    let shape = Shape { rtt: Duration::from_millis(rtt_ms), loss_percent, megabits: 8.0 };
    Bottleneck::new(shape, now, 0x9e37_79b9_7f4a_7c15)
}

/// Sends 100 packets at once, and returns the arrival time of each in milliseconds.
fn burst(rtt_ms: u64) -> Vec<u128> {
    let start = Instant::now();
    let (mut link, mut arrivals) = (link(rtt_ms, 0.0, start), Vec::new());
    (0..100).for_each(|_| link.push(start, &[0; 1000]));
    while let Some(now) = link.deadline() {
        link.deliver(now, |_| arrivals.push((now - start).as_millis()));
    }
    arrivals
}

#[test]
fn a_burst_is_delayed_paced_and_cut_to_one_round_trip() {
    assert_eq!(burst(20), Vec::from_iter(11..=31));
}

#[test]
fn the_queue_holds_at_least_five_milliseconds() {
    assert_eq!(burst(0), Vec::from_iter(1..=6));
}

#[test]
fn packets_are_lost_at_the_configured_rate() {
    let start = Instant::now();
    let (mut link, mut delivered) = (link(20, 1.0, start), 0);
    (0..100_000).for_each(|ms| link.push(start + Duration::from_millis(ms), &[0; 100]));
    link.deliver(start + Duration::from_secs(101), |_| delivered += 1);
    assert!((98_900..99_100).contains(&delivered), "{delivered} of 100,000 packets arrived");
}
