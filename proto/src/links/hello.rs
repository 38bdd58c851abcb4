//! The hello frame, with which each side introduces itself on a new connection.

use bytes::Bytes;

use super::secrets::MAC_BYTES;
use crate::{
    discovery::{Abilities, SignedPeerEntry, UnverifiedEntry},
    ids::{NetworkId, PeerId},
    limits,
    wire::{self, CloseCode, PROTOCOL_VERSION},
};

/// Frame kind of a [`Hello`].
pub(super) const HELLO: u8 = 1;
/// Frame kind with which the dialler confirms that it admitted the listener. It has no payload.
pub(super) const READY: u8 = 2;
/// Frame kind of a proof of the network secrets: one MAC for each.
pub(super) const PROOF: u8 = 3;
/// Frame kind of the data that tests a new path. An empty one only announces a planned replacement.
pub(super) const TRIAL: u8 = 4;

/// Returns the maximum payload length of a handshake frame, or `None` for other kinds.
pub(super) const fn limit(kind: u8) -> Option<u32> {
    match kind {
        HELLO => Some(limits::HELLO_BYTES),
        READY => Some(0),
        TRIAL => Some(limits::TRIAL_FRAME),
        PROOF => Some((limits::SECRETS * MAC_BYTES) as u32),
        _ => None,
    }
}

/// Lowers a frame's size limit to the configured `hello_bytes` if the frame is a hello.
pub(super) fn local_limit(kind: u8, limit: u32, hello_bytes: u32) -> u32 {
    if kind == HELLO { limit.min(hello_bytes) } else { limit }
}

/// Orders the hellos of one peer, and with them its connections (LINK-05).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HelloVersion {
    /// The incarnation of the peer's record, which a restart takes from the wall clock.
    pub(super) incarnation: u64,
    /// The number of hellos that the peer's process has sent before.
    serial: u64,
}

/// A hello that passed all checks.
#[derive(Debug)]
pub(super) struct Hello {
    pub(super) version: HelloVersion,
    /// The peer's record, signed by the key that the transport authenticated.
    pub(super) entry: SignedPeerEntry,
}

impl Hello {
    pub(super) fn encode(network: &NetworkId, serial: u64, entry: &SignedPeerEntry) -> Bytes {
        wire::encode(&(PROTOCOL_VERSION, network, serial, entry))
    }

    /// LINK-01: checks the protocol version, then the network id, then that the record belongs to
    /// this peer, is within the limits and is validly signed. LINK-49: last, that the peer is not
    /// older than release 0.2.0.
    pub(super) fn check(
        payload: &[u8],
        network: &NetworkId,
        peer: &PeerId,
    ) -> Result<Self, CloseCode> {
        let violation = |_| CloseCode::PROTOCOL_VIOLATION;
        let (version, rest) = wire::decode_first::<u16>(payload).map_err(violation)?;
        (version == PROTOCOL_VERSION).ok_or(CloseCode::VERSION_MISMATCH)?;
        let (theirs, rest) = wire::decode_first::<NetworkId>(rest).map_err(violation)?;
        (theirs == *network).ok_or(CloseCode::DIFFERENT_NETWORK)?;
        let (serial, entry) = wire::decode::<(u64, UnverifiedEntry)>(rest).map_err(violation)?;
        let claimed = entry.claimed();
        let fits = claimed.id() == *peer
            && claimed.network_id() == network
            && claimed.check_limits().is_ok();
        let entry = fits.then_some(entry).and_then(UnverifiedEntry::verify);
        let entry = entry.ok_or(CloseCode::PROTOCOL_VIOLATION)?;
        entry.abilities().has(Abilities::BASELINE).ok_or(CloseCode::VERSION_MISMATCH)?;
        let version = HelloVersion { incarnation: entry.update_version().incarnation, serial };
        Ok(Self { version, entry })
    }
}
