//! The driver's part of NAT traversal: monitoring the node's addresses and publishing its
//! reachability.
//!
//! [`mosaik_proto::reach`] makes the decisions. The polled QUIC transport performs hole punching,
//! reachability checks and relaying. Other transports only dial directly.

pub(crate) mod loop_handler;
mod metrics;
pub(crate) mod state;
