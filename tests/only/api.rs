//! Builds only the tests in `tests/api`.

#[path = "../api/main.rs"]
mod api;
#[path = "../common/mod.rs"]
mod common;
#[path = "../support/mod.rs"]
mod support;
