//! A cluster's life cycle with default settings, over real QUIC. All times are virtual.

use std::time::Duration;

use mosaik_sim::level2::{Lifecycle, LifecycleReport, Step};
use mosaik_testkit::size;

fn run(seed: u64, round_trip_ms: u64, steps: &[Step]) -> LifecycleReport {
    let mut run = Lifecycle::new(seed);
    (run.steps, run.round_trip) = (steps.to_vec(), Duration::from_millis(round_trip_ms));
    run.run().unwrap_or_else(|failure| panic!("seed {seed}: {failure}"))
}

#[test]
fn acknowledged_writes_survive_every_step() {
    for (seed, step) in (1..).zip(Step::ALL) {
        assert!(run(seed, 1, &[*step]).acknowledged > 10, "{step:?}");
    }
}

#[test]
fn one_seed_is_one_run() {
    assert_eq!(run(1, 20, &[Step::Replace]), run(1, 20, &[Step::Replace]));
}

#[test]
fn the_median_failover_on_a_lan_meets_its_target() {
    let targets_ms = [
        (Step::KillLeader, 650),
        (Step::PauseLeader, 1_200),
        (Step::IsolateLeader, 1_200),
        (Step::RestartAll, 900),
    ];
    for (seed, (step, target_ms)) in (1..).zip(targets_ms) {
        let mut outages = run(seed, 1, &[step; 5]).outages;
        outages.sort_unstable();
        assert!(outages[2].1 < Duration::from_millis(target_ms), "{outages:?}");
    }
}

/// `cargo xtask long sweeps` also runs an hour at 1 ms and 20 ms.
#[test]
fn packet_loss_at_200_ms_causes_no_election() {
    let minutes = size::pick(5, 60);
    run(1, 200, &[Step::PacketLoss(Duration::from_mins(minutes))]);
}
