//! A simulated driver for the groups core of `mosaik-proto`, without I/O.
//!
//! A [`GroupHost`] does for the core what the built-in driver does: it stores logs, runs state
//! machines, transfers snapshots, and says in the node's record which data the node has. The
//! simulator, the tests of the core and its fuzzer all use it, and decide only the timing, the faults
//! and the workload.
//!
//! | when | call |
//! |---|---|
//! | a process starts | [`start`](GroupHost::start), then [`join`](GroupHost::join) for each group |
//! | the core has made a step | [`output`](GroupHost::output) or [`node_output`](GroupHost::node_output) for each of its outputs, then [`end_step`](GroupHost::end_step) |
//! | after any of these, and at the [`deadline`](GroupHost::deadline) | [`poll`](GroupHost::poll), until it returns no more [`Effect`]s |
//! | the process ends | [`stop`](GroupHost::stop) or [`crash`](GroupHost::crash) |
//!
//! This crate is part of `mosaik-sim`, which re-exports [`disk`]. The rest is not a stable API.
#![forbid(unsafe_code)]

pub mod disk;
mod effect;
mod hangs;
mod host;
mod listing;
mod machine;
mod member;
mod snapshot;

pub use self::{
    effect::Effect,
    hangs::Hangs,
    host::GroupHost,
    machine::{Job, Machine, Pace},
    member::{Member, Totals},
    snapshot::StoredSnapshot,
};
