//! Forwards to `cargo bench --bench wal`.

#[path = "cargo.rs"]
mod cargo;

use cargo::main;
