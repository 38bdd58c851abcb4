//! Forwards to `cargo bench --bench cores`.

#[path = "cargo.rs"]
mod cargo;

use cargo::main;
