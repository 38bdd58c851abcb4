//! The ids of a group, and the proofs that go with announcements.

use super::*;
use crate::discovery::PeerEntry;

impl Bonds {
    /// GRP-01: members of earlier versions know the group under this id.
    pub(in crate::groups) fn also_known_as(&mut self, former: GroupId, config: &GroupConfig) {
        self.provers.push(Prover::new(former, &config.secret));
    }

    /// The prover for the id under which an entry lists the group: today's, if it lists several.
    pub(super) fn common(&self, entry: &PeerEntry) -> Option<Prover> {
        self.provers.iter().find(|prover| entry.is_in(&prover.group)).copied()
    }
}

/// Reads an announcement of a peer, if its proof is right.
pub(super) fn verify(
    prover: &Prover,
    binding: &[u8; 32],
    sender: &PeerId,
    end: End,
    sealed: &[u8],
) -> Result<Announcement, Refusal> {
    let (proof, bytes) = frames::read_sealed(sealed).map_err(|_| CloseCode::PROTOCOL_VIOLATION)?;
    // Hashes are compared in constant time.
    let right = prover.proof(binding, sender, end, bytes);
    if right != blake3::Hash::from_bytes(proof) {
        return Err(CloseCode::GROUP_NOT_FOUND);
    }
    wire::decode(bytes).map_err(|_| CloseCode::PROTOCOL_VIOLATION)
}

/// An announcement of ours with its proof in front.
pub(super) fn seal(prover: &Prover, bond: &Bond, me: PeerId, announcement: &[u8]) -> Vec<u8> {
    let proof = prover.proof(&bond.binding, &me, bond.end, announcement);
    [&proof.as_bytes()[..], announcement].concat()
}
