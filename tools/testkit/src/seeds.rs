//! Randomized tests that run once for each seed.

use std::{env, ops::Range};

use mosaik_proto::rng::Rng;

use crate::size;

/// The name of a randomized test, and the function that runs it for one seed.
pub type SeededTest = (&'static str, fn(u64));

/// Returns the random generator for a seed.
pub fn rng(seed: u64) -> Rng {
    let mut bytes = [7; 32];
    bytes[..8].copy_from_slice(&seed.to_be_bytes());
    Rng::new(bytes)
}

/// Returns the seeds to run: the first `count`, unless the environment [selects](sweep) others.
pub fn selected(count: u64) -> Range<u64> {
    range(0, count)
}

/// Yields the seeds of a test, and prints each, so that the output of a failure ends with its seed.
///
/// These are the `fixed` ones, or `full_count` seeds at the [full size](size::pick). `FIRST_SEED`
/// and `SEEDS` override the first seed and the count, and `SEED` selects a single seed.
pub fn sweep(fixed: Range<u64>, full_count: u64) -> impl Iterator<Item = u64> {
    let count = size::pick(fixed.end - fixed.start, full_count);
    range(fixed.start, count).inspect(|seed| println!("SEED={seed}"))
}

fn range(first: u64, count: u64) -> Range<u64> {
    if let Some(seed) = variable("SEED") {
        return seed..seed + 1;
    }
    let first = variable("FIRST_SEED").unwrap_or(first);
    first..first + variable("SEEDS").unwrap_or(count)
}

fn variable(name: &str) -> Option<u64> {
    let text = env::var(name).ok().filter(|text| !text.is_empty())?;
    let number = text.trim().parse();
    Some(number.unwrap_or_else(|_| panic!("{name} must be a whole number, but is {text:?}")))
}

/// Defines a `#[test]` for each function of a seed, and lists the functions in `SEEDED_TESTS`.
#[macro_export]
macro_rules! seeded_tests {
    (seeds = $count:literal, full = $full:literal; $($(#[$doc:meta])* $name:ident: $run:expr;)*) => {
        #[cfg(mosaik_mutants)]
        pub(crate) const SEEDED_TESTS: &[$crate::seeds::SeededTest] =
            &[$((stringify!($name), $run)),*];

        $($(#[$doc])* #[test]
        fn $name() {
            let run: fn(u64) = $run;
            for seed in $crate::seeds::sweep(0..$count, $full) {
                run(seed);
            }
        })*
    };
}
