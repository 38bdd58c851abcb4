//! Builds only the tests in `tests/calls`.

#[path = "../calls/main.rs"]
mod calls;
#[path = "../common/mod.rs"]
mod common;
#[path = "../support/mod.rs"]
mod support;
