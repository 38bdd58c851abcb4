//! Builds only the tests in `tests/cuts`.

#[path = "../common/mod.rs"]
mod common;
#[path = "../cuts/main.rs"]
mod cuts;
#[path = "../support/mod.rs"]
mod support;
