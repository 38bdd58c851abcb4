//! All integration tests of the `mosaik` crate, in one binary so that they are linked only once.
//!
//! `cargo test --workspace --all-features --test all collections::map` runs the tests whose path
//! contains the filter.
//! `TEST_TRACE=on` or `trace` prints the nodes' logs, and `TIME_FACTOR=3` triples every timeout.

mod common;
mod support;

#[path = "access/main.rs"]
mod access;
#[path = "api/main.rs"]
mod api;
#[path = "calls/main.rs"]
mod calls;
#[path = "churn/main.rs"]
mod churn;
#[path = "collections/main.rs"]
mod collections;
#[path = "cuts/main.rs"]
mod cuts;
#[path = "discovery/main.rs"]
mod discovery;
#[path = "embed/main.rs"]
mod embed;
#[path = "flood/main.rs"]
mod flood;
#[path = "groups/main.rs"]
mod groups;
#[path = "guides/main.rs"]
mod guides;
#[path = "host/main.rs"]
mod host;
#[path = "hostile/main.rs"]
mod hostile;
#[path = "overload/main.rs"]
mod overload;
#[path = "preferences/main.rs"]
mod preferences;
#[path = "processes/main.rs"]
mod processes;
#[path = "streams/main.rs"]
mod streams;
#[path = "telemetry/main.rs"]
mod telemetry;
