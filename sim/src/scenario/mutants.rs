//! Searches for a failing seed. `cargo xtask mutants` uses this to show that the checkers detect
//! known bugs.
//!
//! Each seed runs all of [`PROGRAMS`].

use std::{
    fmt,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use super::{Faults, cuts, groups::Groups, single};
#[cfg(mosaik_mutants)]
pub use crate::product::focus::Focus;
use crate::{
    Product,
    checkers::signals::FALSE_SIGNAL,
    failure::{Failure, catch},
    level2::{Functions, Orders, Workers},
};

/// A named simulation that takes a seed.
pub type Program = (&'static str, fn(u64) -> Result<(), Failure>);

/// The programs that one seed runs, in this order.
pub const PROGRAMS: [Program; 14] = [
    ("faults", |seed| Faults { strict: true, ..Faults::new(seed) }.run().map(drop)),
    ("faults --tight", |seed| {
        Faults { strict: true, tight: true, ..Faults::new(seed) }.run().map(drop)
    }),
    ("cuts", |seed| {
        let kind = cuts::Kind::ALL[(seed % 5) as usize];
        cuts::Cut { seed, kind, message: 1 + seed % 40, of_producer: seed % 2 == 0 }.run().map(drop)
    }),
    ("drain", single::drain),
    ("holder_dies", single::holder_dies),
    ("idle", single::idle),
    ("stuck", single::stuck),
    ("farewell", single::farewell),
    ("crossed", single::crossed),
    ("late_loop", single::late_loop),
    ("silent_death", single::silent_death),
    ("functions", |seed| Functions::new(seed).run().map(drop)),
    ("workers", |seed| Workers::new(seed).run().map(drop)),
    ("worker_outage", |seed| Workers::with_outage(seed).run().map(drop)),
];

/// The first seed that fails.
#[derive(Clone, Debug)]
pub struct Caught {
    /// The seed.
    pub seed: u64,
    /// The program in which it fails.
    pub program: &'static str,
    /// The failure.
    pub failure: Failure,
}

impl fmt::Display for Caught {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.program, self.failure)
    }
}

/// Runs one seed through all programs; returns the first failure.
#[must_use]
pub fn seed(seed: u64) -> Option<Caught> {
    PROGRAMS.iter().find_map(|(program, run)| {
        let failure = catch(|| run(seed)).err()?;
        Some(Caught { seed, program, failure })
    })
}

/// Runs seeds from 1 on, on all processors, until one fails; returns the lowest that does.
#[must_use]
pub fn hunt(seeds: u64) -> Option<Caught> {
    search(seeds, seed)
}

/// Like [`hunt`], in the random group scenario. Only the oracles of signals count.
#[must_use]
pub fn hunt_signals(seeds: u64) -> Option<Caught> {
    search(seeds, |seed| {
        let failure = catch(|| Groups::new(seed).run()).err()?;
        let is_signal = failure.to_string().contains(FALSE_SIGNAL);
        is_signal.then_some(Caught { seed, program: "groups", failure })
    })
}

/// Like [`hunt`], in the order pipeline.
#[must_use]
pub fn hunt_orders(seeds: u64) -> Option<Caught> {
    search(seeds, |seed| {
        let failure = catch(|| Orders::new(seed).run()).err()?;
        Some(Caught { seed, program: "orders", failure })
    })
}

/// Like [`hunt`], in the whole product. The seed `first` is tried before all others.
#[must_use]
pub fn hunt_product(first: Option<u64>, seeds: u64) -> Option<Caught> {
    let run = |seed| {
        let failure = catch(|| Product::new(seed).run()).err()?;
        Some(Caught { seed, program: "product", failure })
    };
    first.and_then(run).or_else(|| search(seeds, run))
}

/// Like [`hunt_product`], with only what the focus draws.
#[cfg(mosaik_mutants)]
#[must_use]
pub fn hunt_focused(focus: Focus, first: Option<u64>, seeds: u64) -> Option<Caught> {
    let run = |seed| {
        let failure = catch(|| focus.run(seed)).err()?;
        Some(Caught { seed, program: "focused", failure })
    };
    first.and_then(run).or_else(|| search(seeds, run))
}

fn search(seeds: u64, seed: impl Fn(u64) -> Option<Caught> + Sync) -> Option<Caught> {
    let (next, limit) = (AtomicU64::new(1), AtomicU64::new(seeds));
    let found = Mutex::new(None::<Caught>);
    let work = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number > limit.load(Ordering::Relaxed) {
                return;
            }
            let Some(caught) = seed(number) else { continue };
            // Lower seeds that other threads are still running count too, higher ones do not.
            limit.fetch_min(number, Ordering::Relaxed);
            let Ok(mut found) = found.lock() else { return };
            if found.as_ref().is_none_or(|before| caught.seed < before.seed) {
                *found = Some(caught);
            }
        }
    };
    let workers = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(work);
        }
    });
    found.into_inner().ok().flatten()
}
