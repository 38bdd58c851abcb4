//! Stops and kills the long-running programs of the guides, and runs them twice at once.
//!
//! `programs.md` lists them. A module with `#[rustfmt::skip]` is a copy of a page's code block, which
//! `index` compares with the page. The items after the copy stand in for the page's empty functions,
//! and for what does not run in the simulator.

#![allow(
    unreachable_pub,
    unnameable_types,
    unused_imports,
    clippy::or_fun_call,
    reason = "the copies are word for word"
)]

mod index;
#[cfg(unix)]
mod processes;
// Its `println!` and `eprintln!` apply to the modules below.
#[macro_use]
mod site;

mod clients;
mod collections;
mod event_logs;
mod in_memory_queues;
mod job_queues;
mod periodic_jobs;
mod streams_and_functions;
mod zones;
