//! Builds only the tests in `tests/collections`.

#[path = "../collections/main.rs"]
mod collections;
#[path = "../common/mod.rs"]
mod common;
#[path = "../support/mod.rs"]
mod support;
