//! The exchange that the examples `orderbook` and `demo` run.

#![allow(
    missing_docs,
    missing_debug_implementations,
    reason = "only the examples use this library, and the failover guide has a copy of its code"
)]

pub mod book;
pub mod exchange;
pub mod orders;
