//! Test harnesses that each drive one core: they take text commands and return its actions as text.
//!
//! Peers are named by letters in the order of their ids. The core under test is `m`, so `b` has a
//! smaller id and `x` a larger one. A harness checks the core's invariants after every step.
#![allow(dead_code, reason = "each test binary uses its part")]
#![allow(clippy::unwrap_used, reason = "tests")]

pub(crate) mod args;
pub(crate) mod links;
pub(crate) mod script;
pub(crate) mod streams;

use mosaik_proto::ids::TicketClass;
pub(crate) use mosaik_testkit::peers::*;

/// Returns the class of the test tickets, whose content is their expiry time.
pub(crate) fn class() -> TicketClass {
    TicketClass::from("pass")
}
