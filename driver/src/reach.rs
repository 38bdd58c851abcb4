//! Reach in the driver: the node's own addresses, and its view of how others get to it.
//!
//! The decisions are those of [`mosaik_proto::reach`]. Rounds, checks and tunnels are carried out by the transport
//! (`quic/polled/reach.rs`); over other transports a node has plain dials only.

pub(crate) mod cell;
mod metrics;
pub(crate) mod side;
