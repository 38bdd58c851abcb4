//! Randomly kills three durable writers and two readers of every kind of collection, and checks
//! that the acknowledged results match a sequential execution.
//!
//! This test takes a few seconds. For a three-minute run, use `cargo run --release -p mosaik-sim --
//! soak --collections --minutes 3`.

use std::time::Duration;

use mosaik_sim::collections::soak::{Soak, Start};

use crate::support::{RuntimeDir, example, unique};

#[test]
fn killed_members_do_not_lose_duplicate_or_reorder_writes() {
    let (dir, program, name) = (RuntimeDir::new(), example("soak_collections"), unique("shared"));
    let time = Duration::from_secs(6);
    let soak = Soak { pauses: (1_500, 300), ..Soak::new(1, time, dir.path().to_owned()) };
    let soaked = soak.run(&|start: &Start| start.command(&program, &name));
    let soaked = soaked.unwrap_or_else(|failure| panic!("{failure}"));
    println!("{soaked}");
    assert!(soaked.kills >= 3, "{soaked}");
    assert!(soaked.checked.values().all(|checked| checked.acknowledged > 0), "{soaked}");
}
