//! The order pipeline on queues, logs and a lock. `cargo xtask sim` runs more seeds.

use mosaik_sim::level2::{Orders, OrdersReport};

fn run(seed: u64) -> OrdersReport {
    Orders::new(seed).run().unwrap_or_else(|failure| panic!("seed {seed}: {failure}"))
}

#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn the_workload_gives_every_oracle_something_to_check() {
    let reports: Vec<_> = (1..=10).map(run).collect();
    let happens = |count: fn(&OrdersReport) -> usize| reports.iter().any(|it| count(it) > 0);
    assert!(reports.iter().all(|it| it.acknowledged > 0 && it.locks > 0), "{reports:?}");
    assert!(happens(|it| it.redeliveries) && happens(|it| it.late_confirmations), "{reports:?}");
    assert!(happens(|it| it.dead_letters) && happens(|it| it.gaps), "{reports:?}");
}

#[test]
fn one_seed_is_one_run() {
    assert_eq!(run(2), run(2));
}
