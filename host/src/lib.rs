//! The operating system as mosaik's crates use it: files, the wall clock and the state of the process.
//!
//! A simulator can replace all of them for one thread, so code that uses this crate in place of `std`
//! runs unchanged in a simulated node. Programs have no use for it, and it has no stable API.
#![forbid(unsafe_code)]

mod file_types;
mod fs;
mod fsync;
mod process;
mod simulation;

/// What the other mosaik crates use. Not a stable API.
#[doc(hidden)]
pub mod internal {
    pub use crate::fsync::Fsync;

    pub mod fs {
        pub use crate::fs::*;
    }

    pub mod process {
        pub use crate::process::*;
    }

    pub mod simulation {
        pub use crate::simulation::*;
    }
}
