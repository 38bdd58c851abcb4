//! Code that the benchmarks share.

#![allow(dead_code, reason = "each benchmark uses only a part of this module")]

pub(crate) mod counter;
pub(crate) mod load;
pub(crate) mod options;
pub(crate) mod process;
pub(crate) mod report;
pub(crate) mod runtime;
