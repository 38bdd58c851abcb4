//! A cluster's life cycle with default settings, over real QUIC. All times are virtual.

use std::time::Duration;

use mosaik_sim::level2::{Carrier, Lifecycle, LifecycleReport, Step};
use mosaik_testkit::size;

fn run(seed: u64, round_trip_ms: u64, steps: &[Step]) -> LifecycleReport {
    run_over(Carrier::Udp, seed, round_trip_ms, steps)
}

fn run_over(carrier: Carrier, seed: u64, round_trip_ms: u64, steps: &[Step]) -> LifecycleReport {
    let mut run = Lifecycle::new(seed);
    (run.steps, run.round_trip) = (steps.to_vec(), Duration::from_millis(round_trip_ms));
    run.run_over(carrier).unwrap_or_else(|failure| panic!("seed {seed}, {carrier:?}: {failure}"))
}

#[test]
fn acknowledged_writes_survive_every_step() {
    for (seed, step) in (1..).zip(Step::ALL) {
        for carrier in Carrier::ALL {
            assert!(
                run_over(carrier, seed, 1, &[*step]).acknowledged > 10,
                "{step:?}, {carrier:?}"
            );
        }
    }
}

#[test]
fn one_seed_is_one_run() {
    assert_eq!(run(1, 20, &[Step::Replace]), run(1, 20, &[Step::Replace]));
}

#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn the_median_failover_on_a_lan_meets_its_target() {
    let targets_ms = [
        (Step::KillLeader, 650),
        (Step::PauseLeader, 1_200),
        (Step::IsolateLeader, 1_200),
        (Step::RestartAll, 900),
    ];
    for (seed, (step, target_ms)) in (1..).zip(targets_ms) {
        for carrier in Carrier::ALL {
            let mut outages = run_over(carrier, seed, 1, &[step; 5]).outages;
            outages.sort_unstable();
            assert!(outages[2].1 < Duration::from_millis(target_ms), "{carrier:?}: {outages:?}");
        }
    }
}

/// `cargo xtask long sweeps` also runs an hour at 1 ms and 20 ms.
#[test]
fn packet_loss_at_200_ms_causes_no_election() {
    let minutes = size::pick(5, 60);
    run(1, 200, &[Step::PacketLoss(Duration::from_mins(minutes))]);
}
