//! Builds only the tests in `tests/streams`.

#[path = "../common/mod.rs"]
mod common;
#[path = "../streams/main.rs"]
mod streams;
#[path = "../support/mod.rs"]
mod support;
