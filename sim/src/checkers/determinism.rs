//! Checks that the same seed always produces the same trace.

use std::fmt::Debug;

/// Calls `run` twice and compares the results, which should include a trace hash.
///
/// # Errors
/// Fails if the results differ.
pub fn check<T: PartialEq + Debug>(mut run: impl FnMut() -> T) -> Result<T, String> {
    let (first, second) = (run(), run());
    if first == second {
        Ok(first)
    } else {
        Err(format!("two runs of one seed differ: {first:?} and {second:?}"))
    }
}
