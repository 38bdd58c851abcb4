//! Builds only the tests in `tests/hostile`.

#[path = "../common/mod.rs"]
mod common;
#[path = "../hostile/main.rs"]
mod hostile;
#[path = "../support/mod.rs"]
mod support;
