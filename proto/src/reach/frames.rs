//! The frames of reach: three on control channels, five on the channels of calls.

use core::net::SocketAddr;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    ids::PeerId,
    limits,
    wire::{self, CloseCode, Frame},
};

/// The address from which the sender gets the receiver's packets.
pub(super) const SEEN: u8 = 48;
/// A port at which the sender asks to be dialled.
pub(super) const CHECK: u8 = 49;
/// A [`Checked`].
pub(super) const CHECKED: u8 = 50;
/// A [`Party`], from the caller to the introducer; it names the callee.
pub(super) const CALL: u8 = 51;
/// A [`Party`], from the introducer to the callee; it names the caller.
pub(super) const RING: u8 = 52;
/// A [`Party`], from the callee to the caller; it names the callee.
pub(super) const ANSWER: u8 = 53;
/// The start of a round; true if the callee is to give the caller a head start.
pub(super) const GO: u8 = 54;
/// A packet of the connection inside a tunnel.
pub(super) const PACKET: u8 = 55;

/// The longest payload of our frames on a control channel.
pub(crate) const fn control_limit(kind: u8) -> Option<u32> {
    match kind {
        SEEN | CHECK | CHECKED => Some(32),
        _ => None,
    }
}

/// The longest payload of frames on the channel of a call.
pub(super) const fn call_limit(kind: u8) -> Option<u32> {
    match kind {
        CALL | RING | ANSWER => Some(96),
        GO => Some(1),
        PACKET => Some(limits::TUNNEL_PACKET),
        _ => None,
    }
}

/// The result of a check.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Checked {
    pub(super) addr: SocketAddr,
    pub(super) open: bool,
}

/// One end of a call. The introducer overwrites `peer`, `seen` and `relayed` with what it knows itself.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Party {
    pub(super) peer: PeerId,
    /// The address at which the introducer sees this end.
    pub(super) seen: Option<SocketAddr>,
    /// True if the introducer passes packets on.
    pub(super) relayed: bool,
    /// True if the end's NAT gives each destination another port.
    pub(super) varies: bool,
    /// True if the end keeps its address to itself.
    pub(super) hidden: bool,
}

pub(super) fn read<T: DeserializeOwned>(frame: &Frame) -> Result<T, CloseCode> {
    wire::decode(&frame.payload).map_err(|_| CloseCode::PROTOCOL_VIOLATION)
}
