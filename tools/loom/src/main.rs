//! Model-checks the driver's synchronization primitives in every interleaving, up to a number of
//! preemptions. Run it with `cargo xtask loom`; see docs/internals/loom.md.
//!
//! This is a program and not a test suite, because the included driver files have their own unit
//! tests.

// The driver's files have functions that no model needs.
#![allow(dead_code, unreachable_pub)]
#![forbid(unsafe_code)]

#[cfg(not(loom))]
compile_error!("built by `cargo xtask loom`, with `--cfg loom`");

mod models;
mod sync;

use std::{
    env,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Instant,
};

/// The preemption bound per execution, unless `LOOM_MAX_PREEMPTIONS` overrides it.
const PREEMPTIONS: usize = 3;

/// Runs the models whose names contain the argument; without an argument, all of them.
fn main() -> ExitCode {
    let part = env::args().nth(1).unwrap_or_default();
    let chosen = models::ALL.iter().filter(|(name, _)| name.contains(&part));
    let running: Vec<_> =
        chosen.map(|&(name, model)| (name, thread::spawn(move || check(name, model)))).collect();
    let count = running.len();
    let bad: Vec<_> = running
        .into_iter()
        .filter_map(|(name, thread)| thread.join().is_err().then_some(name))
        .collect();
    if bad.is_empty() && count > 0 {
        println!("{count} models passed");
        return ExitCode::SUCCESS;
    }
    eprintln!("ran {count} models; failed: {}", bad.join(", "));
    ExitCode::FAILURE
}

fn check(name: &str, model: fn()) {
    let begin = Instant::now();
    let orders = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&orders);
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = builder.preemption_bound.or(Some(PREEMPTIONS));
    builder.max_branches = 10_000;
    builder.check(move || {
        counted.fetch_add(1, Ordering::Relaxed);
        model();
    });
    let orders = orders.load(Ordering::Relaxed);
    println!("{name}: {orders} interleavings, {:.1} s", begin.elapsed().as_secs_f32());
}
