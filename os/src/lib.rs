//! The operating system as mosaik's crates use it: files, the wall clock and the state of the process.
//!
//! A simulator can replace all of them for one thread, so code that uses this crate in place of `std`
//! runs unchanged in a simulated node. The crate also has what storage and the driver share within a
//! process: the decoding of text, the trimming of the allocator, and the value through which one thread wakes another's tasks.
//!
//! Programs have no use for this crate, and it has no stable API.
#![deny(unsafe_code)]

mod allocator;
mod file_types;
mod fs;
mod fsync;
mod primitives;
mod process;
mod simulation;
mod text;
mod watch;

/// What the other mosaik crates use. Not a stable API.
#[doc(hidden)]
pub mod internal {
    pub use crate::fsync::Fsync;

    pub mod allocator {
        pub use crate::allocator::*;
    }

    pub mod fs {
        pub use crate::fs::*;
    }

    pub mod process {
        pub use crate::process::*;
    }

    pub mod simulation {
        pub use crate::simulation::*;
    }

    pub mod text {
        pub use crate::text::*;
    }

    pub mod watch {
        pub use crate::watch::*;
    }
}
