//! Randomly kills three durable writers and two readers of every kind of collection, and checks
//! that the acknowledged results match a sequential execution.
//!
//! This test takes a few seconds. For a three-minute run, use
//! `cargo sim soak --collections --minutes 3`.

use std::time::Duration;

use mosaik_sim::collections::soak::{Soak, Soaked, Start};
use mosaik_testkit::{RuntimeDir, example, scaled, size, timeout, unique};

#[test]
fn killed_members_do_not_lose_duplicate_or_reorder_writes() {
    // A busy machine fits fewer kills and writes into a run. Every run has to be correct, and a
    // longer one follows if it has exercised too little.
    for seconds in [size::pick(4, 6), 15, 60] {
        let soaked = run(scaled(Duration::from_secs(seconds)));
        println!("{soaked}");
        if soaked.kills >= 3 && soaked.checked.values().all(|checked| checked.acknowledged > 0) {
            return;
        }
    }
    panic!("no run had three kills and an acknowledged write of every kind");
}

fn run(time: Duration) -> Soaked {
    let dir = RuntimeDir::new();
    let program = example("soak_collections");
    let name = unique("shared");
    let soak = Soak {
        pauses: (1_500, 300),
        settle: timeout(),
        ..Soak::new(1, time, dir.path().to_owned())
    };
    let soaked = soak.run(&|start: &Start| {
        let mut command = start.command(&program, &name);
        // Without founders, writers that are slow to connect bootstrap separate clusters.
        command.args(["--founders", &soak.writers.to_string()]);
        command
    });
    soaked.unwrap_or_else(|failure| panic!("{failure}"))
}
