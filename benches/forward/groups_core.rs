//! Forwards to `cargo bench --bench groups_core`.

#[path = "cargo.rs"]
mod cargo;

use cargo::main;
