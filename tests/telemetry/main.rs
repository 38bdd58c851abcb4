//! Logs and metrics. Both belong to the whole process, so each test has a process of its own.

#[path = "../common/mod.rs"]
mod common;
#[path = "../groups/counter.rs"]
mod counter;
#[path = "../support/mod.rs"]
mod support;

mod board;
mod clocks;
mod groups;
mod prometheus;
mod told;
mod traces;
