//! The small worlds of `scenario::single`, and hostile hosts, over a few seeds.

use std::time::Duration;

use mosaik_sim::{
    Failure, Swarm,
    scenario::{Faults, single},
};

fn seeds(run: fn(u64) -> Result<(), Failure>, seeds: u64) {
    for seed in 1..=seeds {
        run(seed).unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
}

#[test]
fn str_13_a_closing_producer_sends_what_it_accepted() {
    seeds(single::drain, 5);
}

#[test]
fn the_window_opens_when_the_blocking_consumer_dies() {
    seeds(single::holder_dies, 5);
}

#[test]
fn str_08_a_consumer_that_read_everything_is_not_too_slow() {
    seeds(single::idle, 5);
}

#[test]
fn who_is_refused_waits() {
    seeds(single::stuck, 3);
}

#[test]
fn tombstones_are_final() {
    seeds(single::farewell, 3);
}

#[test]
fn an_unobserved_crash_is_detected_by_all() {
    seeds(single::silent_death, 1);
}

#[test]
fn link_04_crossed_dials_leave_one_link_at_once() {
    seeds(single::crossed, 20);
}

#[test]
fn a_late_loop_blames_itself_first() {
    seeds(single::late_loop, 5);
}

/// A hostile peer cannot make the others break a promise among themselves.
#[test]
fn hostile_peers_break_nothing() {
    for seed in 4_000..4_006 {
        let run = Faults {
            swarm: Some(Swarm { hostile: true, ..Swarm::NONE }),
            faults: Duration::from_secs(12),
            until: Duration::from_secs(60),
            strict: true,
            ..Faults::new(seed)
        };
        run.run().unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
}
