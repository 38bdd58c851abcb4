//! The public API: types, bounds, ids and declarations.

#[path = "../common/mod.rs"]
mod common;

mod bounds;
mod collections;
mod declare;
mod function_faults;
mod function_streams;
mod functions;
mod ids;
mod runtimes;
mod tickets;
