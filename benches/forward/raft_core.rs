//! Forwards to `cargo bench --bench raft_core`.

#[path = "cargo.rs"]
mod cargo;

use cargo::main;
