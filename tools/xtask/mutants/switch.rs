//! Selects the active mutant. In the build of `cargo xtask mutants`, this file replaces
//! `proto/src/mutant.rs`, with the list of all mutants appended.

use core::sync::atomic::{AtomicUsize, Ordering};

/// The one-based index of the active mutant, or 0 for none.
static SELECTED: AtomicUsize = AtomicUsize::new(0);

/// Evaluates to true if this mutant is active.
#[macro_export]
macro_rules! bug {
    ($name:ident) => {
        $crate::mutant::is_on($crate::mutant::Mutant::$name)
    };
}

/// Returns true if this mutant is active.
#[must_use]
pub fn is_on(mutant: Mutant) -> bool {
    SELECTED.load(Ordering::Relaxed) == mutant as usize + 1
}

/// Activates one mutant for the whole process, or none.
pub fn select(mutant: Option<Mutant>) {
    SELECTED.store(mutant.map_or(0, |mutant| mutant as usize + 1), Ordering::SeqCst);
}

macro_rules! mutants {
    ($($list:ident { $($name:ident $((seed $seed:literal))?)* })*) => {
        /// A known bug.
        #[allow(missing_docs, reason = "`tools/xtask/mutants` describes them")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant { $($($name,)*)* }

        /// The bugs of each list.
        impl Mutant {
            $(#[allow(missing_docs)] pub const $list: &[Self] = &[$(Self::$name),*];)*

            /// Returns the seed that is recorded as detecting this bug.
            #[must_use]
            pub const fn seed(self) -> Option<u64> {
                match self {
                    $($($(Self::$name => Some($seed),)?)*)*
                    _ => None,
                }
            }
        }
    };
}
