//! Builds only the tests in `tests/processes`.

#[path = "../common/mod.rs"]
mod common;
#[path = "../processes/main.rs"]
mod processes;
#[path = "../support/mod.rs"]
mod support;
