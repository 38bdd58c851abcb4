//! Tests the discovery core, on its own and in simulated networks.
#![expect(clippy::unwrap_used, reason = "tests")]

mod candidates;
mod clock_skew;
mod entry_validation;
mod gossip;
mod harness;
mod large_networks;
mod liveness;
mod sybil;
mod zones;
