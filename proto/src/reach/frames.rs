//! The wire frames of NAT traversal: four on control channels and five on signalling channels.

use core::net::SocketAddr;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    ids::PeerId,
    limits,
    wire::{self, CloseCode, Frame},
};

/// The frame that tells a peer from which address its packets arrive.
pub(super) const SEEN: u8 = 48;
/// The frame that requests a reachability check of a port.
pub(super) const CHECK: u8 = 49;
/// The frame that carries the result of a reachability check, as a [`Checked`].
pub(super) const CHECKED: u8 = 50;
/// The caller's request for an introduction, with a [`Party`] that names the callee.
pub(super) const CALL: u8 = 51;
/// The introducer's notification to the callee, with a [`Party`] that names the caller.
pub(super) const RING: u8 = 52;
/// The callee's response to the caller, with a [`Party`] that names the callee.
pub(super) const ANSWER: u8 = 53;
/// The frame that starts hole punching. Its payload is true if the callee must let the caller dial
/// first.
pub(super) const GO: u8 = 54;
/// The frame that carries one QUIC packet of a relayed connection.
pub(super) const PACKET: u8 = 55;
/// The frame that tells a peer that many of the sender's UDP packets are lost. It has no payload.
pub(super) const LOSSY: u8 = 56;

/// Returns the maximum payload size of a NAT traversal frame on a control channel.
pub(crate) const fn control_limit(kind: u8) -> Option<u32> {
    match kind {
        SEEN | CHECK | CHECKED => Some(32),
        LOSSY => Some(0),
        _ => None,
    }
}

/// Returns the maximum payload size of a frame on a signalling channel.
pub(super) const fn call_limit(kind: u8) -> Option<u32> {
    match kind {
        CALL | RING | ANSWER => Some(96),
        GO => Some(1),
        PACKET => Some(limits::TUNNEL_PACKET),
        _ => None,
    }
}

/// The result of a reachability check.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Checked {
    pub(super) addr: SocketAddr,
    pub(super) open: bool,
}

/// Describes the caller or the callee of an introduction. The introducer overwrites `peer`, `seen`
/// and `relayed` with its own knowledge.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Party {
    pub(super) peer: PeerId,
    /// The address at which the introducer observes this peer.
    pub(super) seen: Option<SocketAddr>,
    /// True if the introducer is willing to relay packets.
    pub(super) relayed: bool,
    /// True if this peer's NAT uses a different port for each destination.
    pub(super) varies: bool,
    /// True if this peer's address must not be revealed.
    pub(super) hidden: bool,
}

pub(super) fn read<T: DeserializeOwned>(frame: &Frame) -> Result<T, CloseCode> {
    wire::decode(&frame.payload).map_err(|_| CloseCode::PROTOCOL_VIOLATION)
}
