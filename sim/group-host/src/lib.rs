//! The simulated storage of a group.
#![forbid(unsafe_code)]

pub mod disk;
mod hangs;

pub use self::hangs::Hangs;
