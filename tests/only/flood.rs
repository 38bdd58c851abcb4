//! Builds only the tests in `tests/flood`.

#[path = "../common/mod.rs"]
mod common;
#[path = "../flood/main.rs"]
mod flood;
#[path = "../support/mod.rs"]
mod support;
