//! Builds only the tests in `tests/telemetry`.

#[path = "../common/mod.rs"]
mod common;
#[path = "../support/mod.rs"]
mod support;
#[path = "../telemetry/main.rs"]
mod telemetry;
