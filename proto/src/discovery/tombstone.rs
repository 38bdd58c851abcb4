//! Tombstones: the signed, irrevocable leave messages of peers.

use serde::{Deserialize, Serialize};

use super::PeerEntryVersion;
use crate::{
    crypto::{SecretKey, Signature},
    ids::{NetworkId, PeerId},
    time::UnixMillis,
    wire,
};

const DOMAIN: &str = "mosaik v1 peer departure";

/// A peer's signed leave message, which supersedes all versions of its record up to this one.
///
/// A tombstone outlives every copy of the record, so a sync cannot resurrect the peer.
#[doc(alias = "leave message")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tombstone {
    network: NetworkId,
    peer: PeerId,
    version: PeerEntryVersion,
    wall: UnixMillis,
    signature: Signature,
}

impl Tombstone {
    pub(super) fn sign(
        network: NetworkId,
        version: PeerEntryVersion,
        wall: UnixMillis,
        key: &SecretKey,
    ) -> Self {
        let peer = key.public();
        let signature = key.sign(DOMAIN, &wire::encode(&(network, peer, version, wall)));
        Self { network, peer, version, wall, signature }
    }

    /// The peer that left.
    #[must_use]
    pub const fn peer(&self) -> PeerId {
        self.peer
    }

    /// The network that the peer left.
    #[must_use]
    pub const fn network_id(&self) -> &NetworkId {
        &self.network
    }

    /// Returns the last record version that the tombstone supersedes.
    #[must_use]
    pub const fn version(&self) -> PeerEntryVersion {
        self.version
    }

    /// When the peer left, by its own clock.
    #[must_use]
    pub const fn wall(&self) -> UnixMillis {
        self.wall
    }

    /// Returns true if the peer's signature is valid. The fields have a canonical encoding, so they
    /// can be re-encoded for the check.
    #[must_use]
    pub fn verify(&self) -> bool {
        let message = wire::encode(&(self.network, self.peer, self.version, self.wall));
        self.signature.verify(&self.peer, DOMAIN, &message)
    }
}
