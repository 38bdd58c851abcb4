//! Randomized tests that run once for each seed.

use std::{env, ops::Range};

use mosaik_proto::rng::Rng;

/// The name of a randomized test, and the function that runs it for one seed.
pub type SeededTest = (&'static str, fn(u64));

/// Returns the random generator for a seed.
pub fn rng(seed: u64) -> Rng {
    let mut bytes = [7; 32];
    bytes[..8].copy_from_slice(&seed.to_be_bytes());
    Rng::new(bytes)
}

/// Returns the seeds to run: the one in `SEED`, or else the first `SEEDS`, or else the first `count`.
pub fn selected(count: u64) -> Range<u64> {
    let number = |name| env::var(name).ok()?.parse::<u64>().ok();
    number("SEED").map_or_else(|| 0..number("SEEDS").unwrap_or(count), |seed| seed..seed + 1)
}

/// Defines a `#[test]` for each function of a seed, and lists the functions in `SEEDED_TESTS`.
#[macro_export]
macro_rules! seeded_tests {
    (seeds = $count:literal; $($(#[$doc:meta])* $name:ident: $run:expr;)*) => {
        #[cfg(mosaik_mutants)]
        pub(crate) const SEEDED_TESTS: &[$crate::seeds::SeededTest] =
            &[$((stringify!($name), $run)),*];

        $($(#[$doc])* #[test]
        fn $name() {
            let run: fn(u64) = $run;
            for seed in $crate::seeds::selected($count) {
                println!("SEED={seed}");
                run(seed);
            }
        })*
    };
}
